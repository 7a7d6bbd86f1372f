-- For wrk: sends the requests of a file in turn, at a set rate. Arguments: the file, and requests a second.
local ffi = require("ffi")
ffi.cdef [[
  typedef struct { long seconds, nanoseconds; } soak_time;
  int clock_gettime(int clock, soak_time *time);
]]

local CLOCK_MONOTONIC = 1
-- After a stall, the load catches up with at most this much.
local BACKLOG_MS = 1000
local REFUSALS_SHOWN = 3

local time = ffi.new("soak_time")
local requests = {}
local sent = 0
local refused = 0
local interval_ms, due_ms

local function now_ms()
  ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
  return tonumber(time.seconds) * 1000 + tonumber(time.nanoseconds) / 1e6
end

function init(arguments)
  for line in io.lines(arguments[1]) do
    requests[#requests + 1] = line:gsub("|", "\r\n")
  end
  interval_ms = 1000 / tonumber(arguments[2])
  due_ms = now_ms()
end

function delay()
  local now = now_ms()
  due_ms = math.max(due_ms, now - BACKLOG_MS) + interval_ms
  return math.max(0, math.floor(due_ms - now))
end

function request()
  sent = sent + 1
  return requests[sent % #requests + 1]
end

function response(status, _, body)
  if status ~= 200 then
    refused = refused + 1
    if refused <= REFUSALS_SHOWN then
      print("refusal " .. status .. " " .. body)
    end
  end
end

function done(summary, latency)
  local errors = summary.errors
  local unanswered = errors.connect + errors.read + errors.write + errors.timeout
  print(string.format("result %d %d %d %d", summary.requests, errors.status, unanswered, latency:percentile(99)))
end
