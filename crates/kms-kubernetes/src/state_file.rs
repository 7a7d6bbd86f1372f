//! The file that records the newest key material across restarts: one line, `KEY-ID/KEY-MATERIAL-ID VERSION`.

use crate::PluginError;
use crate::choice::Material;
use crate::key::{Key, MaterialName};
use kms_files::{files, text_file};
use std::fmt::Display;
use std::io;
use std::path::Path;

/// Returns the recorded material of this key; `None` at the first start, and after a change of the key.
pub(crate) fn read(path: &Path, key: &Key) -> Result<Option<Material>, PluginError> {
    let wrong = |reason: &dyn Display| PluginError::Configuration(format!("{}: {reason}", path.display()));
    if !path.try_exists().map_err(|error| wrong(&error))? {
        path.parent().map_or(Ok(()), files::create_private_directory).map_err(|error| wrong(&error))?;
        return Ok(None);
    }
    let text = text_file::read(path).map_err(|fault| wrong(&fault))?;
    let recorded = parse(&text).ok_or_else(|| wrong(&"is damaged, or is not a state file of the plugin"))?;
    Ok(Some(recorded).filter(|material| material.name.key == key.id()))
}

/// Replaces the file, and returns when it is on stable storage.
pub(crate) fn write(path: &Path, material: Material) -> io::Result<()> {
    files::replace(path, format!("{} {}\n", material.name, material.version).as_bytes(), 0o600)
}

fn parse(text: &str) -> Option<Material> {
    let (name, version) = text.trim().split_once(' ')?;
    Some(Material { name: MaterialName::parse(name)?, version: version.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::tests::material;

    #[test]
    fn the_file_counts_for_its_own_key_and_a_damaged_one_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (path, newest) = (directory.path().join("new/state"), material(1, 4));
        let key: Key = newest.name.key.as_str().parse().unwrap();
        assert_eq!(read(&path, &key).unwrap(), None);
        write(&path, newest).unwrap();
        assert_eq!(read(&path, &key).unwrap(), Some(newest));
        assert_eq!(read(&path, &"mrk-0123456789abcdef0123456789abcdef".parse().unwrap()).unwrap(), None);
        std::fs::write(&path, newest.name.to_string()).unwrap();
        assert!(read(&path, &key).unwrap_err().to_string().contains("is damaged"));
    }
}
