//! The members of a record that access decisions depend on. They are written in the form in which they are read.

use crate::calendar::event_time;
use crate::record::Envelope;
use kms_types::RegionName;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::BTreeMap;

pub(super) type Pairs = BTreeMap<String, String>;

/// Declares objects in which every member is optional, and is left out if it is empty.
macro_rules! objects {
    ($($name:ident { $($(#[$attribute:meta])* $member:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize, Serialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(super) struct $name {
            $($(#[$attribute])* #[serde(skip_serializing_if = "is_empty")] pub(super) $member: $type,)*
        }
    )*};
}

fn is_empty<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn or_empty<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(member: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(member)?.unwrap_or_default())
}

objects! {
    Members {
        user_identity: Identity,
        event_source: SmolStr,
        event_name: SmolStr,
        aws_region: SmolStr,
        #[serde(rename = "sourceIPAddress")]
        source_ip_address: SmolStr,
        user_agent: SmolStr,
        error_code: SmolStr,
        #[serde(deserialize_with = "or_empty")]
        request_parameters: Parameters,
        #[serde(deserialize_with = "or_empty")]
        response_elements: Response,
        additional_event_data: Additional,
        resources: Vec<Resource>,
        service_event_details: Details,
        tls_details: Option<Present>,
        meridian: Own,
    }
    // What remains readable of a record whose parameters have other types.
    Outline {
        user_identity: Identity,
        event_source: SmolStr,
        event_name: SmolStr,
        user_agent: SmolStr,
        error_code: SmolStr,
        meridian: Own,
    }
    Identity {
        arn: SmolStr,
        principal_id: SmolStr,
        access_key_id: SmolStr,
        user_name: SmolStr,
        identity_provider: SmolStr,
        session_context: Option<Session>,
    }
    Session {
        session_issuer: Named,
        attributes: Attributes,
    }
    Attributes {
        creation_date: SmolStr,
    }
    Named {
        arn: SmolStr,
    }
    Resource {
        #[serde(rename = "ARN")]
        arn: SmolStr,
    }
    Parameters {
        dry_run: bool,
        key_id: SmolStr,
        source_key_id: SmolStr,
        destination_key_id: SmolStr,
        encryption_context: Pairs,
        source_encryption_context: Pairs,
        destination_encryption_context: Pairs,
        encryption_algorithm: SmolStr,
        source_encryption_algorithm: SmolStr,
        destination_encryption_algorithm: SmolStr,
        signing_algorithm: SmolStr,
        mac_algorithm: SmolStr,
        key_agreement_algorithm: SmolStr,
        encapsulation_algorithm: SmolStr,
        message_type: SmolStr,
        key_pair_spec: SmolStr,
        request_metadata: Option<Pairs>,
        role_arn: SmolStr,
        role_session_name: SmolStr,
        external_id: Option<String>,
        policy: Option<String>,
        policy_arns: Vec<Named>,
        tags: Pairs,
        transitive_tag_keys: Vec<String>,
    }
    Response {
        credentials: Credentials,
        audience: SmolStr,
        source_identity: Option<String>,
    }
    Credentials {
        access_key_id: SmolStr,
    }
    Additional {
        #[serde(alias = "sourceKeyMaterialId")]
        key_material_id: SmolStr,
        failover_check: SmolStr,
        via_agent: bool,
        agent_cannot_sign: bool,
        recipient: Pairs,
    }
    Details {
        unrecorded_requests: u64,
    }
    Present {}
    Own {
        time_millis: u64,
        cut_values: u64,
        called_region: SmolStr,
        decision: Decision,
    }
    Decision {
        rule: SmolStr,
    }
}

impl From<Outline> for Members {
    fn from(outline: Outline) -> Self {
        let Outline { user_identity, event_source, event_name, user_agent, error_code, meridian } = outline;
        Self { user_identity, event_source, event_name, user_agent, error_code, meridian, ..Self::default() }
    }
}

impl Members {
    /// Returns what parsing the record of a request gives; `None` if its parameters have other types.
    pub(super) fn of(call: &Envelope<'_>, region: &RegionName) -> Option<Box<Self>> {
        Some(Box::new(Self {
            request_parameters: Parameters::deserialize(call.parameters).ok()?,
            response_elements: Response::deserialize(call.response).ok()?,
            additional_event_data: Additional::deserialize(call.additional).ok()?,
            aws_region: region.as_str().into(),
            source_ip_address: call.source_address.into(),
            resources: call.resources.iter().map(|resource| Resource { arn: resource.arn.into() }).collect(),
            tls_details: call.tls.map(|_| Present {}),
            ..Outline::of(call).into()
        }))
    }
}

impl Outline {
    /// Returns what parsing the record of a request gives, without its time.
    pub(super) fn of(call: &Envelope<'_>) -> Self {
        let text = |text: Option<&str>| SmolStr::new(text.unwrap_or_default());
        let names = call.identity.names();
        let session_context = names.session.map(|session| Session {
            session_issuer: Named { arn: session.role_arn.into() },
            attributes: Attributes { creation_date: event_time(session.session_created_at).into() },
        });
        let user_identity = Identity {
            arn: text(names.arn),
            principal_id: text(names.principal_id),
            access_key_id: text(names.access_key_id),
            user_name: text(names.user_name),
            identity_provider: text(names.identity_provider),
            session_context,
        };

        Self {
            user_identity,
            event_source: call.source.as_str().into(),
            event_name: call.name.into(),
            user_agent: call.user_agent.into(),
            error_code: text(call.error.map(|(code, _)| code)),
            meridian: Own { decision: Decision { rule: text(call.decision.map(|it| it.rule)) }, ..Own::default() },
        }
    }
}
