//! Decides which key material the plugin reports, and in which order it asks the Regions. No I/O and no clock.

use crate::key::MaterialName;

/// The material with which a Region encrypts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Material {
    pub(crate) name: MaterialName,
    /// Its position among the key's versions, from 1. Material IDs are hashes and have no order.
    pub(crate) version: u32,
}

/// How a material relates to the newest known one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    Newer,
    Same,
    /// Not newer than this one, which the plugin has reported already.
    Behind(Material),
}

/// What the plugin knows about the key and the Regions.
#[derive(Debug)]
pub(crate) struct Choice {
    newest: Option<Material>,
    /// For each Region in order of preference, the material of its last probe; `None` if that failed.
    probed: Vec<Option<MaterialName>>,
}

impl Choice {
    pub(crate) fn new(regions: usize, newest: Option<Material>) -> Self {
        Self { newest, probed: vec![None; regions] }
    }

    pub(crate) const fn newest(&self) -> Option<Material> {
        self.newest
    }

    pub(crate) fn age_of(&self, material: Material) -> Age {
        match self.newest {
            // A restore can add older versions, which raises the position of the same material.
            Some(newest) if newest.name == material.name => Age::Same,
            Some(newest) if newest.version >= material.version => Age::Behind(newest),
            Some(_) | None => Age::Newer,
        }
    }

    /// Makes a material the newest one, if it is newer.
    pub(crate) fn advance(&mut self, material: Material) {
        if self.age_of(material) == Age::Newer {
            self.newest = Some(material);
        }
    }

    /// Records the result of a probe, and returns that of the Region's previous one.
    pub(crate) fn probed(&mut self, region: usize, material: Option<MaterialName>) -> Option<MaterialName> {
        self.probed.get_mut(region).and_then(|last| std::mem::replace(last, material))
    }

    /// Returns whether a Region's last probe succeeded with the newest material.
    pub(crate) fn is_usable(&self, region: usize) -> bool {
        self.newest.is_some_and(|newest| self.probed.get(region) == Some(&Some(newest.name)))
    }

    pub(crate) fn is_ready(&self) -> bool {
        (0..self.probed.len()).any(|region| self.is_usable(region))
    }

    /// Returns the usable Regions in order of preference, and then the others, which may have recovered.
    pub(crate) fn order(&self) -> Vec<usize> {
        kms_failover::order(self.probed.len(), 0, |region| self.is_usable(region))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use kms_types::{KeyId, KeyMaterialId};

    pub(crate) fn material(id: u8, version: u32) -> Material {
        let name = MaterialName { key: KeyId::multi_region([7; 16]), material: KeyMaterialId::from_bytes([id; 32]) };
        Material { name, version }
    }

    #[test]
    fn the_newest_material_never_goes_back_in_any_order_of_answers() {
        let versions = [material(9, 1), material(3, 2), material(5, 3)];
        for order in 0..3_usize.pow(5) {
            let (mut choice, mut highest) = (Choice::new(1, None), 0);
            for index in (0..5).map(|place| order / 3_usize.pow(place) % 3) {
                choice.advance(versions[index]);
                highest = highest.max(index);
                assert_eq!(choice.newest(), Some(versions[highest]));
            }
        }
    }

    #[test]
    fn material_is_recognised_by_its_id_and_other_material_needs_a_higher_version() {
        let choice = Choice::new(1, Some(material(1, 2)));
        assert_eq!([1, 2, 3].map(|version| choice.age_of(material(1, version))), [Age::Same; 3]);
        let behind = Age::Behind(material(1, 2));
        assert_eq!([1, 2, 3].map(|version| choice.age_of(material(2, version))), [behind, behind, Age::Newer]);
    }

    #[test]
    fn failed_regions_and_those_with_older_material_are_asked_last() {
        let (old, new) = (material(1, 1), material(2, 2));
        let mut choice = Choice::new(3, Some(old));
        assert_eq!((choice.order(), choice.is_ready()), (vec![0, 1, 2], false));
        choice.probed(1, Some(old.name));
        choice.probed(2, Some(old.name));
        assert_eq!((choice.order(), choice.is_ready()), (vec![1, 2, 0], true));
        choice.advance(new);
        assert!(!choice.is_ready());
        choice.probed(2, Some(new.name));
        assert_eq!(choice.order(), [2, 0, 1]);
        choice.probed(0, Some(new.name));
        assert_eq!(choice.order(), [0, 2, 1]);
    }
}
