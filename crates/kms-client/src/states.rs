//! Roles and states, which Regions report as text. Each is parsed once, when its answer arrives.

use serde::{Serialize, Serializer};
use std::fmt;

/// Declares an enum with the names that Regions use. Any other name is kept, so that it is shown as it arrived.
macro_rules! reported {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
            /// A name from a later version.
            Unknown(String),
        }

        impl $name {
            /// Returns the name as Regions report it.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $text,)+
                    Self::Unknown(text) => text,
                }
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                match text.as_str() {
                    $($text => Self::$variant,)+
                    _ => Self::Unknown(text),
                }
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::Unknown(String::new())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }
    };
}

reported! {
    /// What a member does for the cluster.
    Role {
        /// It holds keys and serves requests.
        Full = "full",
        /// It only votes.
        Witness = "witness",
    }
}

reported! {
    /// A node's role in the control log.
    RaftRole {
        /// It appends entries.
        Leader = "leader",
        /// It votes and follows a leader.
        Follower = "follower",
        /// It asks for votes.
        Candidate = "candidate",
        /// It receives entries and does not vote.
        Learner = "learner",
        /// It has shut down.
        Stopped = "stopped",
    }
}

reported! {
    /// Whether a node belongs to the cluster.
    Standing {
        /// It belongs to the cluster, or joins it.
        Present = "present",
        /// It is being removed.
        Leaving = "leaving",
        /// It was given up when the majority was lost.
        Lost = "lost",
        /// It no longer belongs to the cluster.
        Removed = "removed",
    }
}

reported! {
    /// Why a node takes no part in elections.
    Doubt {
        /// Its disk is new.
        NewDisk = "new-disk",
        /// Its store may be an older copy. An operator can accept it.
        OlderStore = "older-store",
        /// Its control state differs from that of the majority.
        StateDiffers = "state-differs",
        /// It has applied entries that the leader lacks.
        Diverged = "diverged",
    }
}

reported! {
    /// The state of a Region's backup folder.
    FolderState {
        /// The Region has not read it yet.
        Opening = "opening",
        /// The Region is writing a full backup.
        CatchingUp = "catching up",
        /// It has every change.
        Current = "current",
        /// The Region cannot write it.
        Failed = "failed",
    }
}

reported! {
    /// The state of a Region's copy of a multi-Region key in the control log.
    HolderState {
        /// The Region has not reported the key yet.
        Creating = "CREATING",
        /// The Region has reported the key.
        Ready = "READY",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::control::MemberStanding::{Leaving, Lost, Present, Removed};

    #[test]
    fn every_standing_of_the_control_log_is_known() {
        let parsed = [Present, Leaving, Lost, Removed].map(|it| Standing::from(it.as_str().to_owned()));
        assert_eq!(parsed, [Standing::Present, Standing::Leaving, Standing::Lost, Standing::Removed]);
    }

    #[test]
    fn an_unknown_name_is_shown_as_it_arrived() {
        let role = Role::from("observer".to_owned());
        assert_eq!(role, Role::Unknown("observer".to_owned()));
        assert_eq!((role.to_string().as_str(), serde_json::to_value(&role).unwrap()), ("observer", "observer".into()));
    }
}
