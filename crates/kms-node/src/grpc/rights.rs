//! The right that each RPC needs. An operator's call that is not in this table is refused.

use kms_types::Rights;

/// What an RPC asks of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// Nothing: every operator may call it.
    Anyone,
    /// This right.
    Right(Rights),
    /// The RPC is for Regions or principals, and refuses operators itself.
    OtherHolder,
}

const READ: Need = Need::Right(Rights::Read);
const BACKUP: Need = Need::Right(Rights::Backup);
const FAILOVER: Need = Need::Right(Rights::Failover);
const ADMIN: Need = Need::Right(Rights::Admin);

/// Services with one need, and their methods that have it.
const TABLE: &[(&str, Need, &[&str])] = &[
    ("meridian.cluster.v1.Access", READ, &["ExplainAccess", "ReplayCalls"]),
    ("meridian.cluster.v1.Audit", READ, &["SearchAudit", "TailAudit", "ReportMirror", "SignMirrorNote"]),
    ("meridian.cluster.v1.Audit", READ, &["ReadAuditEvidence", "ListAuditFiles", "ReadAuditFile", "DescribeAuditLog"]),
    ("meridian.cluster.v1.Audit", ADMIN, &["ArchiveAudit"]),
    ("meridian.cluster.v1.Backup", BACKUP, &["BackUpRegion", "ConfirmBackup"]),
    ("meridian.cluster.v1.Backup", ADMIN, &["PlanRestore", "RestoreKeys"]),
    ("meridian.cluster.v1.BackupFolder", READ, &["DescribeBackupFolder"]),
    ("meridian.cluster.v1.BackupFolder", ADMIN, &["ConfirmRestore"]),
    ("meridian.cluster.v1.Cluster", Need::Anyone, &["Status"]),
    ("meridian.cluster.v1.Cluster", READ, &["ListKeys", "DescribeKey", "Sync", "ListHeldDates", "ListSetAside"]),
    ("meridian.cluster.v1.Cluster", FAILOVER, &["ActivateRotation"]),
    ("meridian.cluster.v1.Cluster", ADMIN, &["AcceptRestored", "ExtendLease", "ResolveHeldDates", "ResolveSetAside"]),
    ("meridian.cluster.v1.Cluster", ADMIN, &["UnlockKey"]),
    ("meridian.cluster.v1.Copies", READ, &["CountCopies", "PlanLoss", "AwaitDestruction"]),
    ("meridian.cluster.v1.Drills", FAILOVER, &["SignReport", "CreateDrillUser", "PutDrillPolicy", "DeleteDrillUser"]),
    ("meridian.cluster.v1.Drills", FAILOVER, &["PrepareDrillKey", "CreateDrillCaller"]),
    ("meridian.cluster.v1.Failover", READ, &["PlanPromotions"]),
    ("meridian.cluster.v1.Failover", FAILOVER, &["PromoteKeys"]),
    ("meridian.cluster.v1.Failover", ADMIN, &["DisableEverywhere", "EnableEverywhere"]),
    (
        "meridian.cluster.v1.Identity",
        READ,
        &["ListUsers", "DescribeUser", "ListManagedPolicies", "DescribeManagedPolicy", "DescribeIamApi"],
    ),
    (
        "meridian.cluster.v1.Identity",
        ADMIN,
        &[
            "CreateUser",
            "EnableUser",
            "DeleteUser",
            "CreateAccessKey",
            "CreateXksAccessKey",
            "EnableAccessKey",
            "DeleteAccessKey",
            "PutPolicy",
            "DeletePolicy",
            "PutBoundary",
            "DeleteBoundary",
            "ChangeEntity",
            "SwitchIamApi",
        ],
    ),
    ("meridian.cluster.v1.Inspection", READ, &["Poll", "FindKeys", "InspectKey", "ListAliases"]),
    ("meridian.cluster.v1.Inspection", READ, &["ListKeyProperties", "ListKeyAccess", "FindGrants"]),
    ("meridian.cluster.v1.Members", Need::Anyone, &["ListAddresses"]),
    ("meridian.cluster.v1.Members", READ, &["ListMembers", "ListHeldKeys", "ListSettings"]),
    (
        "meridian.cluster.v1.Members",
        ADMIN,
        &["AddMember", "ReplaceMember", "RemoveMember", "ListFingerprints", "AcceptFiles"],
    ),
    ("meridian.cluster.v1.Operators", READ, &["ListOperators", "DescribeCertificates"]),
    ("meridian.cluster.v1.Operators", ADMIN, &["CreateOperator", "RevokeOperator", "RevokeCertificate"]),
    ("meridian.cluster.v1.Recovery", READ, &["Survey"]),
    ("meridian.cluster.v1.Recovery", ADMIN, &["GiveUp"]),
    ("meridian.cluster.v1.RegionKeys", READ, &["DescribeKeks", "DescribeSealingKey"]),
    ("meridian.cluster.v1.RegionKeys", ADMIN, &["RotateKek", "TrustSealingKey"]),
    ("meridian.cluster.v1.Residency", READ, &["GetRules", "CheckRules", "StateHistory", "ListSigningKeys"]),
    ("meridian.cluster.v1.Residency", ADMIN, &["PutRules"]),
    ("meridian.cluster.v1.Roles", READ, &["ListRoles", "DescribeRole", "ListSessionKeys"]),
    (
        "meridian.cluster.v1.Roles",
        ADMIN,
        &[
            "CreateRole",
            "EnableRole",
            "DeleteRole",
            "PutRoleTrust",
            "SetRoleMaxSession",
            "PutRolePolicy",
            "DeleteRolePolicy",
            "PutRoleBoundary",
            "DeleteRoleBoundary",
            "RotateSessionKey",
        ],
    ),
    ("meridian.cluster.v1.Upgrade", READ, &["DescribeUpgrade"]),
    ("meridian.cluster.v1.Upgrade", ADMIN, &["FinishUpgrade"]),
    ("meridian.kms.v1.Kms", FAILOVER, &["Promote"]),
    (
        "meridian.kms.v1.Kms",
        Need::OtherHolder,
        &["Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateRandom", "RotateKeyOnDemand"],
    ),
    ("grpc.health.v1.Health", Need::Anyone, &["Check", "Watch"]),
    ("grpc.reflection.v1.ServerReflection", Need::Anyone, &["ServerReflectionInfo"]),
    ("grpc.reflection.v1alpha.ServerReflection", Need::Anyone, &["ServerReflectionInfo"]),
];

/// Returns the name and the need of the RPC with this path.
pub(super) fn of(path: &str) -> Option<(&'static str, Need)> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    if service.starts_with("meridian.peer.") {
        return Some(("Peer", Need::OtherHolder));
    }
    let mut rows = TABLE.iter().filter(|(name, ..)| *name == service);
    rows.find_map(|(_, need, methods)| Some((*methods.iter().find(|name| **name == method)?, *need)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    #[test]
    fn every_rpc_names_one_right() {
        let mut declared = BTreeSet::new();
        for package in ["cluster", "kms"] {
            // Cargo runs tests in the package's directory.
            let folder = Path::new("../../proto/meridian").join(package).join("v1");
            for file in std::fs::read_dir(folder).unwrap() {
                let (text, mut service) = (std::fs::read_to_string(file.unwrap().path()).unwrap(), "");
                for line in text.lines() {
                    match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                        ["service", name, ..] => service = name,
                        ["rpc", method, ..] => {
                            assert!(declared.insert(format!("/meridian.{package}.v1.{service}/{method}")))
                        }
                        _ => {}
                    }
                }
            }
        }
        let ours = TABLE.iter().filter(|(service, ..)| service.starts_with("meridian."));
        let mut listed: Vec<_> =
            ours.flat_map(|(service, _, methods)| methods.iter().map(move |it| format!("/{service}/{it}"))).collect();
        listed.sort();
        assert_eq!(listed, Vec::from_iter(declared));
        assert_eq!(of("/meridian.cluster.v1.Backup/RestoreKeys"), Some(("RestoreKeys", ADMIN)));
        assert_eq!(of("/meridian.cluster.v1.Backup/Status"), None);
    }
}
