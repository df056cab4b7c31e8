//! `tanist people list`: who has a role or a token.

use tanist_model::people::{PeopleView, RoleSource};

use super::Style;
use super::formatting::{escape, table, table_text, utc_minute_text, wrap};

pub(super) fn people(view: &PeopleView, style: Style) -> String {
    if view.people.is_empty() {
        let text = "No person has a role or a token yet. Root and the user who runs the node may do everything with the command \
                    line, and everybody else may read. To let people and programs use the web page and the HTTP API: tanist \
                    people token NAME";
        return wrap(text, style);
    }
    let mut table = table(style, &["name", "role", "given by", "token"]);
    for (name, person) in &view.people {
        let token = if person.has_token { "yes" } else { "no" };
        table.add_row([escape(&name.0), person.role.to_string(), role_source(&person.role_source), token.to_owned()]);
    }
    table_text(&table)
}

/// Says who has given a role.
pub fn role_source(source: &RoleSource) -> String {
    match source {
        RoleSource::Default => "-".to_owned(),
        RoleSource::SettingsFile => "settings file".to_owned(),
        RoleSource::ChangedBy { admin, wall_ms } => format!("{}, {} UTC", escape(&admin.0), utc_minute_text(*wall_ms)),
    }
}
