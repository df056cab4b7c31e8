//! Requests that change settings of brokers.

use super::Planner;
use super::settings::unknown_setting;
use tanist_model::broker_setting::{BROKER_SETTINGS, BrokerSetting, SettingScope, broker_setting};
use tanist_model::change::{ChangePlan, ChangeRefusal, ChangeRequest, ChangeWarning, SettingChange, SettingOwner};
use tanist_model::ids::BrokerId;
use tanist_model::topic_setting::{MAX_MESSAGE_BYTES, MIN_ISR};

impl Planner<'_> {
    /// Changes a setting of one broker, or of all brokers.
    pub(super) fn change_broker_setting(
        &self,
        broker: Option<BrokerId>,
        name: &str,
        value: Option<&str>,
    ) -> Result<ChangePlan, ChangeRefusal> {
        let Some(found) = broker_setting(name) else {
            return Err(unknown_setting(name, BROKER_SETTINGS.iter().map(|known| known.setting.name)));
        };
        if let Some(broker) = broker {
            self.cluster.check_broker(broker)?;
            if found.scope == SettingScope::Cluster {
                let (name, value) = (name.to_owned(), value.map(str::to_owned));
                let nearest = ChangeRequest::BrokerSetting { broker: None, name: name.clone(), value };
                return Err(ChangeRefusal::OnlyForAllBrokers { name, nearest: Box::new(nearest) });
            }
        }
        let invalid = |allowed| ChangeRefusal::InvalidValue {
            name: name.to_owned(),
            value: value.unwrap_or("default").to_owned(),
            allowed,
        };
        let to = value.map(|value| found.setting.parse(value).map_err(invalid)).transpose()?;
        self.check_amount(found, broker, to.as_deref()).map_err(invalid)?;
        let owner = broker.map_or(SettingOwner::AllBrokers, SettingOwner::Broker);
        let own = self.own_value(owner, name);
        let change = |owner, from, to| SettingChange { owner, name: name.to_owned(), from, to };
        let mut changes = vec![change(owner, own.clone().flatten(), to.clone())];
        if broker.is_none() {
            // A broker's own value would hide the new one.
            let brokers = self.cluster.topology.brokers.keys().map(|id| SettingOwner::Broker(*id));
            let own_values = brokers.filter_map(|owner| Some((owner, self.own_value(owner, name)??)));
            changes.extend(own_values.map(|(owner, value)| change(owner, Some(value), None)));
        }
        if own.as_ref() == Some(&to) && changes.len() == 1 {
            return Err(ChangeRefusal::NothingToChange);
        }
        let warnings = if own.is_none() { vec![ChangeWarning::OldValueUnknown] } else { Vec::new() };
        Ok(self.change_settings(changes, warnings))
    }

    /// Checks what Kafka and the topics allow now. Errors: the values that are allowed.
    fn check_amount(&self, found: &BrokerSetting, broker: Option<BrokerId>, to: Option<&str>) -> Result<(), String> {
        let Some(new) = to.and_then(|value| value.parse::<usize>().ok()) else { return Ok(()) };
        let name = found.setting.name;
        if found.scope == SettingScope::Threads {
            let known = self.cluster.readings.broker_settings.iter();
            for (id, settings) in known.filter(|(id, _)| broker.is_none_or(|broker| broker == **id)) {
                let Some(now) = settings.effective.get(name).and_then(|value| value.parse::<usize>().ok()) else {
                    continue;
                };
                let (min, max) = ((now / 2).max(1), now.saturating_mul(2));
                if !(min..=max).contains(&new) {
                    return Err(format!(
                        "{min} to {max}, because {id} has {now}, and Kafka at most halves or doubles it"
                    ));
                }
            }
        }
        if name == "message.max.bytes" {
            let own = &self.cluster.readings.own_topic_settings;
            let mut with_default = own.iter().filter(|(_, values)| !values.contains_key(MAX_MESSAGE_BYTES));
            with_default.try_for_each(|(topic, _)| self.check_segment_size(*topic, MAX_MESSAGE_BYTES, to))?;
        }
        if name == MIN_ISR { self.check_min_isr(SettingOwner::AllBrokers, to) } else { Ok(()) }
    }
}
