//! Resources that Kafka's ACLs protect, and how to add ACLs without locking anybody out.

use std::collections::BTreeSet;

/// The kind of Kafka resource to which an ACL applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum ResourceType {
    Cluster,
    Topic,
    Group,
}

/// A resource that an ACL can name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclResource {
    pub kind: ResourceType,
    /// Whether it stands for all resources whose names begin with `name`.
    pub is_prefix: bool,
    pub name: String,
}

impl AclResource {
    /// Returns the cluster, all topics or all groups.
    pub fn all(kind: ResourceType) -> Self {
        Self {
            kind,
            is_prefix: false,
            name: "*".to_owned(),
        }
    }

    /// Returns the resources to which ACLs can be added without locking out other users.
    /// `with_acls` are the resources that have ACLs already.
    ///
    /// With `allow.everyone.if.no.acl.found=true`, everybody may do everything with a resource
    /// until it gets its first ACL. Kafka does not tell the value of this setting. But if a user
    /// lacks any permission, the resource has ACLs or the setting is off, so a new ACL locks nobody
    /// out. `restricted` are the resource types for which Tanist's user lacks a permission,
    /// whatever the name of the resource is.
    pub fn safe_to_extend(
        restricted: &[ResourceType],
        mut with_acls: BTreeSet<Self>,
    ) -> BTreeSet<Self> {
        with_acls.extend(restricted.iter().copied().map(Self::all));
        // If an ACL for all topics or all groups is safe, leave out the single resources of that
        // type, because that one ACL covers them.
        let is_needed =
            |one: &&Self| **one == Self::all(one.kind) || !with_acls.contains(&Self::all(one.kind));
        with_acls.iter().filter(is_needed).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::ResourceType::{Cluster, Group, Topic};
    use super::*;

    #[test]
    fn first_acl_is_added_only_if_it_locks_out_nobody() {
        let audit = || AclResource {
            kind: Topic,
            is_prefix: true,
            name: "audit-".to_owned(),
        };
        let safe = AclResource::safe_to_extend;
        let all = AclResource::all;
        assert_eq!(
            safe(&[Cluster, Topic], [].into()),
            BTreeSet::from([all(Cluster), all(Topic)])
        );

        assert_eq!(safe(&[], [].into()), BTreeSet::new());
        assert_eq!(
            safe(&[Group], [audit()].into()),
            BTreeSet::from([all(Group), audit()])
        );
        assert_eq!(
            safe(&[], [all(Topic), audit()].into()),
            BTreeSet::from([all(Topic)])
        );
    }
}
