//! A drill from its checks to its report.

use crate::fault::Fault;
use crate::report::{Conducted, Report};
use crate::restore::single_region::Folder;
use crate::stage::Stage;
use crate::verdict::seconds;
use crate::{Asked, Backup, Cut, Host, Scope, Settings};
use crate::{directory, live, preflight, records, refusal, region_loss, restore, rotation};
use kms_client::text::{counted, grouped};
use kms_client::{Client, ClientError, ErrorKind, failover, promote};
use kms_types::{RegionName, Rights};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A drill that the cluster can bear.
pub struct Drill {
    stage: Stage,
    plan: Plan,
    /// Sentences on what the drill will stop, change or destroy, and on what it will not try.
    pub effects: Vec<String>,
    /// What the operator must agree to; `None` if the drill concerns only its own key or a development cluster.
    pub question: Option<String>,
}

enum Plan {
    RegionLoss { fault: Fault, to: RegionName, scope: Scope },
    Rotation,
    Restore { fault: Fault, folder: Option<Folder> },
}

impl std::fmt::Debug for Drill {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Drill").field("effects", &self.effects).finish_non_exhaustive()
    }
}

impl Drill {
    /// Checks everything that the drill needs. Changes nothing in the cluster.
    ///
    /// # Errors
    /// Names the first obstacle.
    pub async fn prepare(
        operator: Client,
        principal: Client,
        host: Arc<dyn Host>,
        asked: Asked,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        preflight::right(&operator, Rights::Failover)?;
        let stage = Box::pin(Stage::connect((operator, principal), host, settings)).await?;
        preflight::key_use(&stage).await?;
        let mut drill = Self { stage, plan: Plan::Rotation, effects: Vec::new(), question: None };
        match asked {
            Asked::Rotation => drill.plan_rotation(&drill.stage.key.primary.clone()).await?,
            Asked::RegionLoss { from, to, cut, scope } => drill.plan_region_loss([&from, &to], cut, scope).await?,
            Asked::Restore { region, named, usual } => drill.plan_restore(&region, named, usual).await?,
        }
        drill.stage.settings.report.as_deref().map_or(Ok(()), directory::check)?;
        if !drill.stage.api_gaps.is_empty() {
            drill.effects.push(format!("It does not fully try the AWS API. {}", drill.stage.api_gaps.join(" ")));
        }
        Ok(drill)
    }

    /// Conducts the drill, and cleans up after it however it ends.
    ///
    /// # Errors
    /// Fails when it is interrupted, or the fault cannot be caused. A broken promise is part of the report.
    pub async fn perform(&self, interrupted: &CancellationToken) -> anyhow::Result<Report> {
        let stage = &self.stage;
        let conducted = tokio::select! {
            conducted = Box::pin(self.conduct()) => conducted,
            never = live::draw(stage) => match never {},
            () = interrupted.cancelled() => Err(refusal("the drill was interrupted").into()),
        };
        let (name, fault) = match &self.plan {
            Plan::RegionLoss { fault, .. } => ("region-loss", Some(fault)),
            Plan::Rotation => ("rotation", None),
            Plan::Restore { fault, .. } => ("restore", Some(fault)),
        };
        if let Some(fault) = fault
            && let Err(error) = fault.clear(&stage.operator).await
        {
            stage.journal.say(&format!("meridian: {} was not brought back: {error:#}", fault.region()));
        }
        stage.load.stop().await;
        stage.journal.end();
        stage.remove_users().await;
        Ok(Report::of(name, stage, conducted?))
    }

    /// Writes the report with a Region's signature, if the settings name a directory.
    ///
    /// # Errors
    /// Fails when the files cannot be written, or no Region signs them.
    pub async fn save(&self, report: &Report) -> anyhow::Result<()> {
        let Some(directory) = &self.stage.settings.report else { return Ok(()) };
        report.save(&self.stage, directory).await
    }

    async fn conduct(&self) -> anyhow::Result<Conducted> {
        let stage = &self.stage;
        stage.start().await?;
        match &self.plan {
            Plan::RegionLoss { fault, to, scope } => region_loss::conduct(stage, fault, to, *scope).await,
            Plan::Rotation => Ok(rotation::conduct(stage).await),
            Plan::Restore { fault, folder } => restore::conduct(stage, fault, folder.as_ref()).await,
        }
    }

    fn check_holder(&self, region: &RegionName) -> kms_client::Result<()> {
        let key = &self.stage.key;
        let refused = || refusal(format!("{region} holds no replica of {}", key.id()));
        key.holders.contains(region).then_some(()).ok_or_else(refused)
    }

    async fn plan_rotation(&mut self, region: &RegionName) -> anyhow::Result<()> {
        preflight::rotation(&self.stage, region).await?;
        self.effects.push(format!("It rotates {}, which uses one of its rotations on demand.", self.stage.key.id()));
        Ok(())
    }

    async fn plan_region_loss(&mut self, [from, to]: [&str; 2], cut: Cut, scope: Scope) -> anyhow::Result<()> {
        let (stage, key) = (&self.stage, &self.stage.key);
        let (from, to) = (stage.operator.known(from)?, stage.operator.known(to)?);
        if from != key.primary {
            let (key, primary) = (key.id(), &key.primary);
            return Err(
                refusal(format!("the primary Region of {key} is {primary}, not {from}: use --from {primary}")).into()
            );
        }
        if from == to {
            return Err(
                ClientError::new(ErrorKind::InvalidArgument, "--from and --to must be different Regions").into()
            );
        }
        self.check_holder(&to)?;
        stage.check_loss_of(&from).await?;
        promote::plan(&stage.operator, &key.id(), &to).await?.check()?;
        let mut moved = key.id();
        if scope.all_keys {
            let plan = failover::plan_departure(&stage.operator, &from, None).await?;
            plan.check(None)?;
            moved = counted(grouped(plan.ready.len() as u64), "key");
        }
        let single =
            counted(grouped(stage.operator.status_of(&from).await?.single_region_key_count), "single-Region key");
        let length =
            if scope.hold.is_zero() { String::new() } else { format!(" for at least {}", seconds(scope.hold)) };
        self.effects.push(format!("The drill cuts {from} off{length}, with its {single}."));
        self.effects.push(format!("It moves the primary Region of {moved} away, and does not move it back."));
        if scope.is_rotating {
            self.plan_rotation(&to).await?;
        }
        let keys = if scope.all_keys { ", and all keys leave it" } else { "" };
        let cut_from = if cut == Cut::Block { "the other Regions" } else { "its clients" };
        let question = format!("Begin a drill in which you cut {from} off from {cut_from}{keys}?");
        self.question = (!self.stage.host.is_development()).then_some(question);
        self.plan = Plan::RegionLoss { fault: Fault::new(&self.stage, from, cut), to, scope };
        Ok(())
    }

    async fn plan_restore(&mut self, region: &str, named: Option<Backup>, usual: Option<Backup>) -> anyhow::Result<()> {
        let stage = &self.stage;
        let region = stage.operator.known(region)?;
        self.check_holder(&region)?;
        stage.check_loss_of(&region).await?;
        let status = stage.operator.status_of(&region).await?;
        let folder = Folder::find(&status, named, usual);
        if let Some(folder) = &folder {
            if matches!(folder, Folder::Manual(_)) {
                preflight::right(&stage.operator, Rights::Admin)?;
            }
            folder.check(stage, &status).await.map_err(refusal)?;
        }
        let records = counted(grouped(records::count(&stage.operator, &region).await?), "record");
        self.effects.push(format!(
            "The drill destroys the disk of {region}, and with it {records} of its audit log. They cannot be \
             restored; only a mirror or another copy keeps them."
        ));
        let (single, is_development) = (status.single_region_key_count, stage.host.is_development());
        let keys = counted(grouped(single), "single-Region key");
        self.effects.push(match (&folder, single) {
            (None, _) => format!("It destroys the aliases, grants and imported key material of {region}, and {keys}."),
            (Some(_), 0) if !is_development => {
                format!("{region} has no single-Region key, so their restore is not tried.")
            }
            (Some(_), _) => format!("Its aliases, its grants and {keys} are restored from the backup folder."),
        });
        let must_ask = !is_development || (single > 0 && folder.is_none());
        self.question = must_ask.then(|| format!("Begin a drill in which {region} loses its disk?"));
        self.plan = Plan::Restore { fault: Fault::new(stage, region, Cut::Kill), folder };
        Ok(())
    }
}
