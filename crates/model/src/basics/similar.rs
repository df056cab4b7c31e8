//! Finds similar names, to suggest them when somebody types a name that does not exist.

use std::collections::BTreeSet;

use super::ids::Rack;

/// Returns the most similar names. The best one comes first.
pub fn similar<'a>(
    name: &str,
    names: impl IntoIterator<Item = &'a str>,
    count: usize,
) -> Vec<&'a str> {
    let mut rated: Vec<_> = names
        .into_iter()
        .map(|other| (strsim::jaro_winkler(name, other), other))
        .collect();
    rated.sort_by(|(one, name), (other, other_name)| {
        other.total_cmp(one).then(name.cmp(other_name))
    });
    rated
        .into_iter()
        .take(count)
        .map(|(_, name)| name)
        .collect()
}

/// Returns the rack that somebody means: the one with this name, or the only one that ends with it.
/// So `b` stands for `eu-west-1b`.
pub fn meant_rack<'a>(name: &str, racks: impl IntoIterator<Item = &'a Rack>) -> Option<&'a Rack> {
    let racks: BTreeSet<&Rack> = racks.into_iter().collect();
    let name = name.to_lowercase();
    if let Some(exact) = racks.iter().find(|rack| rack.0.to_lowercase() == name) {
        return Some(*exact);
    }

    let mut ending = racks
        .iter()
        .filter(|rack| rack.0.to_lowercase().ends_with(&name));
    match (ending.next(), ending.next()) {
        (Some(only), None) => Some(*only),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_similar_name_comes_first() {
        let names = ["payments", "orders", "orders-v2", "clicks"];
        assert_eq!(similar("order", names, 2), ["orders", "orders-v2"]);
        assert_eq!(similar("payment", names, 1), ["payments"]);
        assert!(similar("x", [], 3).is_empty());
    }

    #[test]
    fn rack_can_be_named_by_its_end() {
        let racks = ["eu-west-1a", "eu-west-1b"].map(|name| Rack(name.to_owned()));
        let meant = |name| meant_rack(name, &racks).map(|rack| rack.0.as_str());
        assert_eq!(
            [meant("b"), meant("EU-WEST-1A"), meant("c")],
            [Some("eu-west-1b"), Some("eu-west-1a"), None]
        );
        assert_eq!(
            meant_rack("1", &["a1", "b1"].map(|name| Rack(name.to_owned()))),
            None
        );
    }
}
