//! A drill from its checks to its report.

use crate::fault::Fault;
use crate::probes::Probes;
use crate::region_loss::{RegionLoss, only_enabled};
use crate::report::{Conducted, Report};
use crate::restore::single_region::Folder;
use crate::site::Site;
use crate::stage::Stage;
use crate::verdict::seconds;
use crate::{Asked, Backup, Cut, Host, Loss, Settings};
use crate::{directory, live, own_key, preflight, records, refusal, restore, rotation};
use kms_client::text::{counted, grouped};
use kms_client::{Client, ClientError, ErrorKind, failover, promote};
use kms_types::{RegionName, Rights};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A drill that the cluster can bear.
pub struct Drill {
    site: Site,
    plan: Plan,
    /// Sentences on what the drill will stop, change or destroy, and on what it will not try.
    pub effects: Vec<String>,
    /// What the operator must agree to; `None` if the drill only rotates its key, or runs on a development cluster.
    pub question: Option<String>,
}

enum Plan {
    RegionLoss(RegionLoss),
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
        principal: Option<Client>,
        host: Arc<dyn Host>,
        asked: Asked,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        preflight::right(&operator, Rights::Failover)?;
        if principal.is_none() && settings.api.is_none() {
            return Err(
                ClientError::new(ErrorKind::InvalidArgument, "with --no-api the drill needs --principal").into()
            );
        }

        let site = Box::pin(Site::connect(operator, principal, host, settings)).await?;
        let mut drill = Self { site, plan: Plan::Rotation, effects: Vec::new(), question: None };
        match asked {
            Asked::Rotation => drill.effects.push(drill.rotation_sentence()),
            Asked::RegionLoss(loss) => drill.plan_region_loss(loss).await?,
            Asked::Restore { region, named, usual } => drill.plan_restore(&region, named, usual).await?,
        }

        let about_key = match &drill.site.settings.key {
            Some(key) => drill.check_named_key(key).await?,
            None if own_key::needs_user(&drill.site) => Some(
                "A Region prepares the drills' own key, and a temporary user that may use only that key.".to_owned(),
            ),
            None => Some("A Region prepares the drills' own key.".to_owned()),
        };
        drill.effects.extend(about_key);
        drill.site.settings.report.as_deref().map_or(Ok(()), directory::check)?;
        Ok(drill)
    }

    /// Conducts the drill, and cleans up after it however it ends.
    ///
    /// # Errors
    /// Fails when it is interrupted, or the fault cannot be caused. A broken promise is part of the report.
    pub async fn perform(&self, interrupted: &CancellationToken) -> anyhow::Result<Report> {
        let site = &self.site;
        let report = interrupted.run_until_cancelled(Box::pin(self.conduct())).await;
        let report = report.unwrap_or_else(|| Err(refusal("the drill was interrupted").into()));

        let fault = match &self.plan {
            Plan::RegionLoss(RegionLoss { fault, .. }) | Plan::Restore { fault, .. } => Some(fault),
            Plan::Rotation => None,
        };
        if let Some(fault) = fault
            && let Err(error) = fault.clear(site).await
        {
            site.journal.say(&format!("meridian: {error:#}"));
        }

        site.journal.end();
        site.remove_users().await;

        // The last report must not pass for the result of this drill.
        if let (Err(_), Some(directory)) = (&report, &site.settings.report)
            && let Err(error) = Report::replace(site, directory, &[])
        {
            site.journal.say(&format!("meridian: {error:#}"));
        }
        report
    }

    /// Writes the report with a Region's signature, if the settings name a directory.
    ///
    /// # Errors
    /// Fails when the files cannot be written, or no Region signs them.
    pub async fn save(&self, report: &Report) -> anyhow::Result<()> {
        let Some(directory) = &self.site.settings.report else { return Ok(()) };
        report.save(&self.site, directory).await
    }

    async fn conduct(&self) -> anyhow::Result<Report> {
        let stage = self.set_up().await?;
        let conducted = tokio::select! {
            conducted = Box::pin(self.take_steps(&stage)) => conducted?,
            never = live::draw(&stage) => never,
        };

        let name = match &self.plan {
            Plan::RegionLoss(_) => "region-loss",
            Plan::Rotation => "rotation",
            Plan::Restore { .. } => "restore",
        };
        Ok(Report::of(name, &stage, conducted))
    }

    async fn take_steps(&self, stage: &Stage<'_>) -> anyhow::Result<Conducted> {
        stage.start().await?;
        match &self.plan {
            Plan::RegionLoss(loss) => loss.conduct(stage).await,
            Plan::Rotation => Ok(rotation::conduct(stage).await),
            Plan::Restore { fault, folder } => restore::conduct(stage, fault, folder.as_ref()).await,
        }
    }

    /// Gets the key ready. A named key is checked again, because the operator may have taken long to agree.
    async fn set_up(&self) -> anyhow::Result<Stage<'_>> {
        let site = &self.site;
        let first = site.regions.first().ok_or_else(|| refusal("no Region serves keys"))?;
        let stage = match (&site.settings.key, &self.plan) {
            (Some(key), _) => Stage::connect(site, key, None).await?,
            (None, Plan::RegionLoss(loss)) => {
                own_key::set_up(site, loss.fault.region(), &loss.to, loss.scope.hold).await?
            }
            (None, Plan::Restore { fault, .. }) => own_key::set_up(site, first, fault.region(), Duration::ZERO).await?,
            (None, Plan::Rotation) => own_key::set_up(site, first, first, Duration::ZERO).await?,
        };
        self.check_key(&stage).await?;
        Ok(stage)
    }

    /// Checks the operator's key, and returns a sentence if the drill cannot use it through the AWS API.
    async fn check_named_key(&self, key: &str) -> anyhow::Result<Option<String>> {
        let stage = Box::pin(Stage::connect(&self.site, key, None)).await?;
        self.check_key(&stage).await?;

        let gaps = stage.api_gaps.join(" ");
        Ok((!gaps.is_empty()).then(|| format!("It does not fully try the AWS API. {gaps}")))
    }

    async fn check_key(&self, stage: &Stage<'_>) -> anyhow::Result<()> {
        let (key, id) = (&stage.key, stage.key.id());
        let check_holder = |region: &RegionName| {
            let refused = || refusal(format!("{region} holds no replica of {id}"));
            key.holders.contains(region).ok_or_else(refused)
        };

        let RegionLoss { fault, to, scope, .. } = match &self.plan {
            Plan::Rotation => return preflight::rotation(stage, &key.primary).await,
            Plan::Restore { fault, .. } => return Ok(check_holder(fault.region())?),
            Plan::RegionLoss(loss) => loss,
        };
        let (from, primary) = (fault.region(), &key.primary);
        if from != primary {
            return Err(
                refusal(format!("the primary Region of {id} is {primary}, not {from}: use --from {primary}")).into()
            );
        }
        check_holder(to)?;
        promote::plan(&stage.operator, &id, to).await?.check()?;
        if scope.is_rotating {
            preflight::rotation(stage, to).await?;
        }
        Ok(())
    }

    fn key_name(&self) -> &str {
        self.site.settings.key.as_deref().unwrap_or("the drills' key")
    }

    fn rotation_sentence(&self) -> String {
        format!("It rotates {}, which uses one of its rotations on demand.", self.key_name())
    }

    /// Returns a Region that the drill can call.
    fn serving(&self, name: &str) -> kms_client::Result<RegionName> {
        let region = self.site.operator.known(name)?;
        if !self.site.regions.contains(&region) {
            return Err(refusal(format!("{region} is a witness, and holds no keys")));
        }
        Ok(region)
    }

    async fn plan_region_loss(&mut self, loss: Loss) -> anyhow::Result<()> {
        let (site, Loss { from, to, cut, commands, probes, scope }) = (&self.site, loss);
        let (from, to) = (self.serving(&from)?, self.serving(&to)?);
        if from == to {
            return Err(
                ClientError::new(ErrorKind::InvalidArgument, "--from and --to must be different Regions").into()
            );
        }
        site.check_loss_of(&from).await?;
        let probes = Probes::new(probes, site.settings.within);
        probes.check().await?;

        let mut moved = self.key_name().to_owned();
        if scope.all_keys {
            let plan = only_enabled(failover::plan_departure(&site.operator, &from, None).await?);
            plan.check(None)?;
            moved = counted(grouped(plan.ready.len() as u64), "enabled key");
        }

        let single =
            counted(grouped(site.operator.status_of(&from).await?.single_region_key_count), "single-Region key");
        let length = match (scope.hold, site.settings.within) {
            (hold, within) if hold >= within => format!("for {}", seconds(hold)),
            (Duration::ZERO, within) => format!("until applications fail over, for up to {}", seconds(within)),
            (hold, within) => {
                format!("for {}, and up to {} until applications fail over", seconds(hold), seconds(within))
            }
        };
        let back = if scope.fails_back { "and back at the end" } else { "and not back" };
        let mut effects = vec![
            format!("The drill cuts {from} off, with its {single}, {length}."),
            format!("It moves the primary Region of {moved} away, {back}."),
        ];
        effects.extend(scope.is_rotating.then(|| self.rotation_sentence()));

        let keys = if scope.all_keys { ", and all enabled keys leave it" } else { "" };
        let who = if commands.is_some() { "--cut-command cuts" } else { "you cut" };
        let cut_from = if cut == Cut::Block { "the other Regions" } else { "its clients" };
        let question = format!("Begin a drill in which {who} {from} off from {cut_from}{keys}?");
        self.question = (!site.host.is_development()).then_some(question);

        self.plan = Plan::RegionLoss(RegionLoss { fault: Fault::new(site, from, cut, commands), to, scope, probes });
        self.effects = effects;
        Ok(())
    }

    async fn plan_restore(&mut self, region: &str, named: Option<Backup>, usual: Option<Backup>) -> anyhow::Result<()> {
        let site = &self.site;
        let region = self.serving(region)?;
        site.check_loss_of(&region).await?;
        let status = site.operator.status_of(&region).await?;
        let folder = Folder::find(&status, named, usual);
        if let Some(folder) = &folder {
            if matches!(folder, Folder::Manual(_)) {
                preflight::right(&site.operator, Rights::Admin)?;
            }
            folder.check(site, &status).await.map_err(refusal)?;
        }
        let records = counted(grouped(records::count(&site.operator, &region).await?), "record");
        self.effects.push(format!(
            "The drill destroys the disk of {region}, and with it {records} of its audit log. They cannot be \
             restored; only a mirror or another copy keeps them."
        ));
        let (single, is_development) = (status.single_region_key_count, site.host.is_development());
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
        self.plan = Plan::Restore { fault: Fault::new(site, region, Cut::Kill, None), folder };
        Ok(())
    }
}
