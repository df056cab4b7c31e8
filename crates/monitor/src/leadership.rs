//! Explains why a broker leads more or fewer partitions than the others.

use std::collections::BTreeMap;

use super::Monitor;
use tanist_model::answer::leadership::LeadershipView;
use tanist_model::basics::ids::BrokerId;

impl Monitor {
    /// Returns why the broker leads many more or fewer partitions than the others. `None` if it
    /// does not, or if nothing is known.
    pub fn leadership(&self, broker: BrokerId) -> Option<LeadershipView> {
        let metadata = self.readings.metadata()?;
        let mut led = 0_u32;
        let mut all = 0_u32;
        let mut preferred = 0_u32;
        let mut leads_for = BTreeMap::new();
        let mut led_by = BTreeMap::new();
        for partition in metadata.partitions.values() {
            let (Some(leader), Some(first)) = (partition.leader, partition.replicas.first()) else {
                continue;
            };
            all += 1;
            led += u32::from(leader == broker);
            preferred += u32::from(*first == broker);
            if leader == broker && *first != broker {
                *leads_for.entry(*first).or_default() += 1;
            } else if leader != broker && *first == broker {
                *led_by.entry(leader).or_default() += 1;
            }
        }

        let mean = all.checked_div(u32::try_from(metadata.brokers.len()).unwrap_or(u32::MAX))?;
        let is_usual = led.abs_diff(mean) <= mean / 4 + 1;
        (!is_usual).then_some(LeadershipView {
            broker,
            led,
            mean,
            preferred,
            leads_for,
            led_by,
            inactive: metadata
                .brokers
                .keys()
                .copied()
                .filter(|id| !metadata.is_active(*id))
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::monitor_at;
    use tanist_model::basics::time::Timestamp;
    use tanist_text::render::leadership_text;

    fn explain(partitions: &str) -> Option<String> {
        let monitor = monitor_at(
            Timestamp(1),
            &format!("broker b1\nbroker b2\nbroker b3\n{partitions}"),
        );
        monitor
            .leadership(BrokerId(1))
            .map(|view| leadership_text(&view).plain())
    }

    #[test]
    fn leaders_of_others_and_own_ones_have_different_remedies() {
        assert_eq!(
            explain(
                "p0..p1 led b1 of 1,2 isr 1,2\np2..p3 led b2 of 2,3 isr 2,3\np4 led b3 of 3 isr 3"
            ),
            None
        );
        assert_eq!(
            explain("p0..p8 led b1 of 1,2 isr 1,2").as_deref(),
            Some(
                "b1 leads 9 partitions, and the mean is 3. It is the first replica of 9. To \
                 spread the leaders: tanist change balance --leaders"
            )
        );

        assert_eq!(
            explain("p0..p1 led b1 of 1,2 isr 1,2\np2..p8 led b1 of 2,1 isr 1,2").as_deref(),
            Some(
                "b1 leads 9 partitions, and the mean is 3. For 7 of them, b2 should lead. By \
                 default, Kafka returns them to it."
            )
        );
        assert_eq!(
            explain("p0..p2 led b2 of 1,2 isr 1,2\np3..p8 led b3 of 3,1 isr 1,3").as_deref(),
            Some(
                "b1 leads 0 partitions, and the mean is 3. 3 others belong to it, and b2 leads \
                 them. By default, Kafka returns them once it is in sync."
            )
        );
    }
}
