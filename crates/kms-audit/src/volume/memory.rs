//! A simulated directory in memory for tests. It can be full, fail, tear writes and lose power, always repeatably.

use super::{Tree, Volume, VolumeFile};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

mod file;

use file::{Contents, MemoryFile};

/// A directory in memory. Clones share the same files.
#[derive(Clone, Default)]
pub struct MemoryVolume {
    state: Arc<Mutex<State>>,
    /// The path of this folder, with a final slash; empty for the top directory.
    prefix: String,
}

/// What a power cut leaves of writes that no sync covered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCut {
    /// Nothing.
    LosesUnsynced,
    /// Everything, as after `kill -9`.
    KeepsUnsynced,
    /// Some sectors and not others, chosen by a seed, in any order.
    Tears(u64),
}

#[derive(Default)]
struct State {
    files: BTreeMap<u64, Contents>,
    /// Files by their paths. A folder is an empty file.
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    next_file: u64,
    locks: BTreeSet<u64>,
    /// Limit for the bytes of all files.
    capacity: Option<u64>,
    broken: bool,
    /// Number of changes and syncs so far.
    steps: u64,
    fail_at_step: Option<u64>,
    cut_at_step: Option<u64>,
    cut: bool,
}

impl MemoryVolume {
    /// Creates an empty directory without a limit.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Limits the bytes of all files; `None` removes the limit. Existing files stay.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().capacity = bytes;
    }

    /// Returns the bytes of all files.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.lock().used()
    }

    /// Makes every write and sync fail like a broken device, or repairs the device.
    pub fn set_broken(&self, broken: bool) {
        self.lock().broken = broken;
    }

    /// Makes one later write or sync fail; the next one is step zero.
    pub fn fail_at_step(&self, step: u64) {
        let mut state = self.lock();
        state.fail_at_step = Some(state.steps + step);
    }

    /// Cuts the power during a later write or sync; the next one is step zero. Everything fails from then on.
    pub fn cut_power_at_step(&self, step: u64) {
        let mut state = self.lock();
        state.cut_at_step = Some(state.steps + step);
    }

    /// Returns whether the power is cut.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.lock().cut
    }

    /// Returns the number of writes and syncs so far. Each is a step at which the power can be cut.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.lock().steps
    }

    /// Returns the directory as the next process finds it after `kill -9`: what was not synced can be read, but is
    /// still lost in a power cut.
    #[must_use]
    pub fn after_kill(&self) -> Self {
        let state = self.lock();
        let (files, names, durable_names) = (state.files.clone(), state.names.clone(), state.durable_names.clone());
        let (next_file, capacity) = (state.next_file, state.capacity);
        let state = State { files, names, durable_names, next_file, capacity, ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), prefix: self.prefix.clone() }
    }

    /// Returns the directory as it is after the power cut.
    #[must_use]
    pub fn after(&self, cut: PowerCut) -> Self {
        let state = self.lock();
        let mut draw = Draw::of(cut);
        let mut names = state.durable_names.clone();
        let changed: BTreeSet<&String> = state.names.keys().chain(state.durable_names.keys()).collect();
        for name in changed {
            let (old, new) = (state.durable_names.get(name), state.names.get(name));
            if old != new && draw.keeps() {
                match new {
                    Some(file) => names.insert(name.clone(), *file),
                    None => names.remove(name),
                };
            }
        }
        // A folder whose name is lost takes its files with it.
        let kept = names.clone();
        names.retain(|path, _| {
            path.match_indices('/').all(|(at, _)| path.get(..at).is_some_and(|up| kept.contains_key(up)))
        });

        let linked: BTreeSet<u64> = names.values().copied().collect();
        let survivors = state.files.iter().filter(|(id, _)| linked.contains(id));
        let files = survivors.map(|(id, contents)| (*id, contents.after(&mut draw))).collect();
        let (durable_names, next_file) = (names.clone(), state.next_file);
        let state = State { files, names, durable_names, next_file, capacity: state.capacity, ..State::default() };
        Self { state: Arc::new(Mutex::new(state)), prefix: self.prefix.clone() }
    }

    /// Returns the content of a file as a reader sees it; `None` if it does not exist.
    #[must_use]
    pub fn read(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.lock();
        let file = state.names.get(&self.path(name))?;
        state.files.get(file).map(|contents| contents.live().to_vec())
    }

    /// Writes a durable file, like an attacker or an earlier process.
    pub fn put(&self, name: &str, content: &[u8]) {
        let mut state = self.lock();
        let id = state.create(&self.path(name));
        state.durable_names.insert(self.path(name), id);
        state.files.insert(id, Contents::durable(content.to_vec()));
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the name of a file if it is directly in this folder.
    fn name_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(&self.prefix).filter(|name| !name.contains('/'))
    }

    fn check_exists(&self, state: &State) -> io::Result<()> {
        let exists = self.prefix.strip_suffix('/').is_none_or(|folder| state.names.contains_key(folder));
        if exists { Ok(()) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for MemoryVolume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryVolume").field("files", &self.lock().names.len()).finish_non_exhaustive()
    }
}

impl State {
    fn create(&mut self, name: &str) -> u64 {
        if let Some(id) = self.names.get(name) {
            return *id;
        }
        self.next_file += 1;
        self.names.insert(name.to_owned(), self.next_file);
        self.files.insert(self.next_file, Contents::default());
        self.next_file
    }

    fn used(&self) -> u64 {
        let linked = self.names.values().filter_map(|id| self.files.get(id));
        linked.map(Contents::taken).sum()
    }

    /// Returns the free space.
    fn free(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used()))
    }

    /// Counts a change or sync. Returns `Ok(true)` if the power is cut during it.
    fn step(&mut self) -> io::Result<bool> {
        let step = self.steps;
        self.steps += 1;
        if self.cut {
            return Err(power_cut());
        }
        if self.cut_at_step == Some(step) {
            self.cut = true;
            return Ok(true);
        }
        if self.broken || self.fail_at_step == Some(step) { Err(device_error()) } else { Ok(false) }
    }

    fn readable(&self) -> io::Result<()> {
        if self.cut { Err(power_cut()) } else { Ok(()) }
    }
}

fn power_cut() -> io::Error {
    io::Error::other("the power is cut")
}

/// Returns `EIO`.
fn device_error() -> io::Error {
    io::Error::from_raw_os_error(5)
}

impl Volume for MemoryVolume {
    fn names(&self) -> io::Result<Vec<String>> {
        let state = self.lock();
        state.readable()?;
        self.check_exists(&state)?;
        Ok(state.names.keys().filter_map(|path| self.name_of(path)).map(str::to_owned).collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let state = self.lock();
        state.readable()?;
        let id = *state.names.get(&self.path(name)).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(MemoryFile::new(self.clone(), id)))
    }

    fn open_or_create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let mut state = self.lock();
        let path = self.path(name);
        if !state.names.contains_key(&path) && state.step()? {
            return Err(power_cut());
        }
        self.check_exists(&state)?;
        let id = state.create(&path);
        drop(state);
        Ok(Box::new(MemoryFile::new(self.clone(), id)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.lock();
        if state.step()? {
            return Err(power_cut());
        }
        state.names.remove(&self.path(name));
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        let cut = state.step()?;
        // Each name survives a power cut independently of the others, which is worse than with a journaling file
        // system.
        let file = state.names.remove(&self.path(from)).ok_or(io::ErrorKind::NotFound)?;
        state.names.insert(self.path(to), file);
        if cut { Err(power_cut()) } else { Ok(()) }
    }

    fn free(&self) -> io::Result<u64> {
        let state = self.lock();
        state.readable()?;
        Ok(state.free())
    }

    fn sync_names(&self) -> io::Result<()> {
        let mut state = self.lock();
        if state.step()? {
            return Err(power_cut());
        }
        let State { names, durable_names, .. } = &mut *state;
        durable_names.retain(|path, _| self.name_of(path).is_none());
        let own = names.iter().filter(|(path, _)| self.name_of(path).is_some());
        durable_names.extend(own.map(|(path, file)| (path.clone(), *file)));
        Ok(())
    }
}

impl Tree for MemoryVolume {
    fn folder(&self, name: &str) -> Arc<dyn Tree> {
        Arc::new(Self { state: Arc::clone(&self.state), prefix: self.path(name) + "/" })
    }

    fn create_folder(&self, name: &str) -> io::Result<Arc<dyn Tree>> {
        self.open_or_create(name)?;
        self.sync_names()?;
        Ok(self.folder(name))
    }
}

/// Decides which unsynced changes survive.
struct Draw {
    cut: PowerCut,
    state: u64,
}

impl Draw {
    const fn of(cut: PowerCut) -> Self {
        let state = match cut {
            PowerCut::Tears(seed) => seed,
            PowerCut::LosesUnsynced | PowerCut::KeepsUnsynced => 0,
        };
        Self { cut, state }
    }

    fn keeps(&mut self) -> bool {
        match self.cut {
            PowerCut::LosesUnsynced => false,
            PowerCut::KeepsUnsynced => true,
            PowerCut::Tears(_) => {
                // SplitMix64 (Steele, Lea and Flood, 2014).
                self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
                let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
                let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
                (mixed ^ (mixed >> 31)) & 1 == 1
            }
        }
    }
}

#[cfg(test)]
mod tests;
