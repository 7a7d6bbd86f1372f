//! Partitions of AWS.

use crate::RegionName;
use std::fmt;

/// A partition: a part of AWS with its own Regions and accounts. Every ARN names one, and a cluster has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Partition {
    /// The commercial Regions.
    #[default]
    Aws,
    /// China.
    Cn,
    /// AWS GovCloud (US).
    UsGov,
    /// The European Sovereign Cloud.
    Eusc,
    /// US ISO.
    Iso,
    /// US ISOB.
    IsoB,
    /// EU ISOE.
    IsoE,
    /// US ISOF.
    IsoF,
}

impl Partition {
    /// Each partition with its name in ARNs and the beginning of its Regions' names (`partitions.json` of the AWS SDKs).
    const ALL: [(Self, &str, &str); 8] = [
        (Self::Cn, "aws-cn", "cn-"),
        (Self::UsGov, "aws-us-gov", "us-gov-"),
        (Self::Eusc, "aws-eusc", "eusc-"),
        (Self::Iso, "aws-iso", "us-iso-"),
        (Self::IsoB, "aws-iso-b", "us-isob-"),
        (Self::IsoE, "aws-iso-e", "eu-isoe-"),
        (Self::IsoF, "aws-iso-f", "us-isof-"),
        // Last, because every name begins with nothing.
        (Self::Aws, "aws", ""),
    ];

    /// Returns the partition with this name in ARNs.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find_map(|(partition, known, _)| (known == name).then_some(partition))
    }

    /// Returns the partition that an ARN names.
    #[must_use]
    pub fn of_arn(arn: &str) -> Option<Self> {
        let rest = arn.strip_prefix("arn:")?;
        Self::parse(rest.split_once(':').map_or(rest, |(name, _)| name))
    }

    /// Returns the partition in which AWS has Regions with names of this kind.
    #[must_use]
    pub fn of_region(region: &RegionName) -> Self {
        let found = Self::ALL.into_iter().find(|(_, _, prefix)| region.as_str().starts_with(prefix));
        found.map_or(Self::Aws, |(partition, _, _)| partition)
    }

    /// Returns the partition of all these Regions, `None` when their names belong to several.
    #[must_use]
    pub fn of_regions<'a>(regions: impl IntoIterator<Item = &'a RegionName>) -> Option<Self> {
        let mut partitions = regions.into_iter().map(Self::of_region);
        let first = partitions.next().unwrap_or_default();
        partitions.all(|other| other == first).then_some(first)
    }

    /// Returns the Region in which AWS has the partition's IAM (`endpoints.json` and `partitions.json` of the AWS SDKs).
    #[must_use]
    pub const fn global_region(self) -> &'static str {
        match self {
            Self::Aws => "us-east-1",
            Self::Cn => "cn-north-1",
            Self::UsGov => "us-gov-west-1",
            Self::Eusc => "eusc-de-east-1",
            Self::Iso => "us-iso-east-1",
            Self::IsoB => "us-isob-east-1",
            Self::IsoE => "eu-isoe-west-1",
            Self::IsoF => "us-isof-south-1",
        }
    }

    /// Returns whether a name is that of the global Region, or one that SDKs use in its place, such as `aws-global`.
    #[must_use]
    pub fn is_global(self, region: &str) -> bool {
        region == self.global_region()
            || region.strip_suffix("-global").is_some_and(|name| name == "aws" || name == self.as_str())
    }

    /// Returns the name in ARNs.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        let found = Self::ALL.into_iter().find(|(partition, _, _)| *partition == self);
        found.map_or("aws", |(_, name, _)| name)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str) -> RegionName {
        RegionName::parse(name).unwrap()
    }

    #[test]
    fn each_partition_has_a_global_region_of_its_own() {
        for (partition, name, _) in Partition::ALL {
            assert_eq!(Partition::of_region(&region(partition.global_region())), partition);
            assert!(partition.is_global(&format!("{name}-global")) && partition.is_global("aws-global"));
            assert_eq!(partition.is_global("us-east-1"), partition == Partition::Aws);
            assert!(!partition.is_global("-global") && !partition.is_global("eu-west-1"));
        }
    }

    #[test]
    fn the_names_of_regions_tell_their_partition() {
        for (name, partition) in [
            ("us-east-1", "aws"),
            ("us-gov-west-1", "aws-us-gov"),
            ("cn-northwest-1", "aws-cn"),
            ("us-iso-east-1", "aws-iso"),
            ("us-isob-east-1", "aws-iso-b"),
            ("eu-isoe-west-1", "aws-iso-e"),
            ("us-isof-south-1", "aws-iso-f"),
            ("eusc-de-east-1", "aws-eusc"),
            ("somewhere-else-7", "aws"),
        ] {
            assert_eq!(Partition::of_region(&region(name)).as_str(), partition, "{name}");
            assert_eq!(Partition::parse(partition), Some(Partition::of_region(&region(name))));
            assert_eq!(
                Partition::of_arn(&format!("arn:{partition}:iam::111122223333:root")),
                Partition::parse(partition)
            );
        }
        assert_eq!(
            (Partition::parse("AWS"), Partition::of_arn("aws"), Partition::of_arn("arn:x:iam")),
            (None, None, None)
        );
    }

    #[test]
    fn regions_of_several_partitions_have_none_in_common() {
        let (gov, other_gov, plain) = (region("us-gov-west-1"), region("us-gov-east-1"), region("us-east-1"));
        assert_eq!(Partition::of_regions([&gov, &other_gov]), Some(Partition::UsGov));
        assert_eq!(Partition::of_regions([&gov, &plain]), None);
        assert_eq!(Partition::of_regions([]), Some(Partition::Aws));
    }
}
