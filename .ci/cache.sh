# shellcheck shell=bash
# Lets another checkout use the builds of the last run that passed.

# Cargo compares dates of files, and those of two checkouts say nothing about each other. So after a change of the checkout,
# each file that is the same as at the end of the last run gets the date that it had then, and every other one is new.
own_crates() {
  mkdir -p "$WORK"
  if [ "$(cat "$WORK/checkout" 2>/dev/null)" != "$PWD" ]; then
    if [ -d "$WORK/sources" ] && [ -e .git ]; then
      take_over_dates
    else
      cargo clean --quiet --workspace
      cargo clean --quiet --workspace --release
      cargo clean --quiet --workspace --profile dist
    fi
    echo "$PWD" >"$WORK/checkout"
  fi
  # A run that fails leaves no copy, because the copy would not match its builds.
  rm -rf "$WORK/sources"
}

take_over_dates() {
  local file
  while IFS= read -r -d '' file; do
    # A file that reads this variable has the path of its checkout compiled in.
    if cmp -s "$file" "$WORK/sources/$file" && ! { [[ $file == *.rs ]] && grep -q CARGO_MANIFEST_DIR "$file"; }; then
      touch --reference "$WORK/sources/$file" "$file"
    else
      touch "$file"
    fi
  done < <(source_files)
}

keep_sources() {
  [ -e .git ] || return 0
  rm -rf "$WORK/sources.part"
  mkdir "$WORK/sources.part"
  source_files | xargs -0 cp --parents --preserve=timestamps --target-directory "$WORK/sources.part"
  mv "$WORK/sources.part" "$WORK/sources"
}

# Prints the regular files that Git does not ignore, each with a zero byte.
source_files() {
  local file
  while IFS= read -r -d '' file; do
    if [ -f "$file" ] && [ ! -L "$file" ]; then printf '%s\0' "$file"; fi
  done < <(git ls-files -z --cached --others --exclude-standard)
}
