//! Resources that Kafka's ACLs protect, and how to add ACLs without locking anybody out.

use std::collections::BTreeSet;

/// A resource that an ACL can name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AclResource {
    Cluster,
    /// One topic, or all of them if the name is `*`.
    Topic(String),
    TopicsWithPrefix(String),
}

/// Whether other users may lose their access to a resource with its first ACL.
///
/// With `allow.everyone.if.no.acl.found=true`, everybody may do everything with a resource until it has an ACL. Kafka does
/// not tell the value of this setting. But if a user lacks any right, the resource has ACLs or the setting is off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstAcl {
    Harmless,
    MayLockOut,
}

impl AclResource {
    pub fn all_topics() -> Self {
        Self::Topic("*".to_owned())
    }

    pub fn is_topic(&self) -> bool {
        *self != Self::Cluster
    }

    /// Returns the resources to which anybody can add ACLs without locking out others. `with_acls` already have some.
    pub fn safe_to_extend(cluster: FirstAcl, topics: FirstAcl, with_acls: BTreeSet<Self>) -> BTreeSet<Self> {
        let mut safe = with_acls;
        if cluster == FirstAcl::Harmless {
            safe.insert(Self::Cluster);
        }
        if topics == FirstAcl::Harmless {
            safe.insert(Self::all_topics());
        }
        // One ACL for all topics is enough.
        if safe.contains(&Self::all_topics()) {
            safe.retain(|resource| !resource.is_topic() || *resource == Self::all_topics());
        }
        safe
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_acl_is_added_only_if_it_locks_out_nobody() {
        let audit = || AclResource::TopicsWithPrefix("audit-".to_owned());
        let safe = |cluster, topics, with_acls: &[AclResource]| {
            AclResource::safe_to_extend(cluster, topics, with_acls.iter().cloned().collect())
        };
        let everything = BTreeSet::from([AclResource::Cluster, AclResource::all_topics()]);
        let (harmless, risky) = (FirstAcl::Harmless, FirstAcl::MayLockOut);
        assert_eq!(safe(harmless, harmless, &[]), everything);
        assert_eq!(safe(risky, risky, &[]), BTreeSet::new());
        assert_eq!(safe(risky, risky, &[audit()]), BTreeSet::from([audit()]));
        assert_eq!(safe(harmless, risky, &[audit()]), BTreeSet::from([AclResource::Cluster, audit()]));
        assert_eq!(safe(risky, risky, &[AclResource::Cluster, AclResource::all_topics(), audit()]), everything);
    }
}
