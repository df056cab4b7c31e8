//! Which pages there are, and how they get their data.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use maud::{Markup, html};

use super::frame::{self, Tab};
use super::page_load::PageLoad;
use super::{
    alerts, audit, broker, changes, chat, cluster, forms, groups, incident, partitions, parts,
    settings, topic, topics, what_if,
};
use crate::command_language::respondent::request_id;
use crate::server::access::Visitor;
use tanist_model::answer::response::{OperatorResponse, RequestRefusal};
use tanist_model::answer::status::StatusView;
use tanist_model::answer::verification::MissingAuditRecords;
use tanist_model::basics::ids::{BrokerId, ChangeId, IncidentId, NodeId, RequestId};
use tanist_model::basics::input::TopicName;
use tanist_model::operator::dry_run::WhatIf;
use tanist_model::operator::query::PartitionQuery;
use tanist_model::operator::request::{OperatorRequest, RequestBody};
use tanist_model::settings::alert_level::AlertLevel;
use tanist_text::actions::for_cluster;
use tanist_text::render;

/// Answers a request with the code that also answers the command line.
pub type Answer =
    Arc<dyn Fn(OperatorRequest) -> BoxFuture<'static, OperatorResponse> + Send + Sync>;

/// What a node shows to one person.
#[derive(Clone)]
pub struct Site {
    answer: Answer,
    pub(crate) visitor: Visitor,
    pub(crate) options: Arc<SiteOptions>,
    /// Collects the missing audit records that answers report while a page is built, so that the
    /// page mentions them only once.
    pub(super) missing: Arc<OnceLock<MissingAuditRecords>>,
    /// The loaded page whose form is being carried out.
    sender: Option<PageLoad>,
}

/// What the pages show of the settings.
#[derive(Debug, Clone, Default)]
pub struct SiteOptions {
    /// What people call this cluster. Without it, the pages show Kafka's ID.
    pub name: Option<String>,
    /// The values in the settings file of this node, by name.
    pub settings: BTreeMap<String, String>,
    /// The receivers of alerts, with the lowest level that each gets.
    pub receivers: Vec<(String, AlertLevel)>,
    /// The addresses of the other nodes' pages.
    pub nodes: BTreeMap<NodeId, String>,
    /// The addresses of the pages for other clusters, by their names.
    pub clusters: BTreeMap<String, String>,
    /// For `tanist watch`: its arguments that name the cluster.
    pub watch_arguments: Option<String>,
}

/// A page, with what its address names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Screen {
    Cluster,
    Alerts,
    /// `None` means the newest incident.
    Incident(Option<incident::Failure>),
    Changes(changes::Ended),
    /// A change with its plan, and its effect beside the forecast.
    Change(ChangeId),
    /// The chat, with this text in its input.
    Chat(Option<String>),
    Broker(BrokerId),
    Topic(TopicName),
    Topics,
    Partitions(PartitionQuery),
    /// The consumer group with this name, or all.
    Groups(Option<String>),
    Audit(audit::Search),
    WhatIf(WhatIf),
    Settings,
}

/// The content of a page. Each part is an element with an ID, by which `tanist.js` replaces it in a
/// live update.
pub(super) struct Page {
    /// The state in a few words. A browser tab shows only its beginning.
    pub(crate) title: String,
    pub(super) tab: Tab,
    pub(crate) parts: Vec<Markup>,
}

/// A page together with what all pages show.
pub(super) struct FramedPage {
    page: Page,
    status: Box<StatusView>,
    site: Site,
}

/// Why there is no page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PageError {
    NotFound,
    NoIncident(IncidentId),
    /// The node did not return the data for the page. Contains its response.
    Unanswered(Box<OperatorResponse>),
}

impl Site {
    /// Returns the pages as `visitor` sees them. They get their data through `answer`.
    pub fn new(answer: Answer, visitor: Visitor, options: SiteOptions) -> Self {
        Self {
            answer,
            visitor,
            options: Arc::new(options),
            missing: Arc::default(),
            sender: None,
        }
    }

    /// Returns the site that carries out a form which `visitor` has sent to `uri`. If the same page
    /// sends the same request again, it gets the same ID, and so is carried out only once.
    pub(super) fn for_form(&self, visitor: Visitor, uri: &Uri) -> Self {
        Self {
            sender: Some(PageLoad::at(uri)),
            ..self.seen_by(visitor)
        }
    }

    /// Returns the ID for a request with this content.
    pub(super) fn request_id(&self, content: &[u8]) -> RequestId {
        self.sender
            .map_or_else(request_id, |page| page.request_id(content))
    }

    /// Returns the site as somebody else sees it.
    pub fn seen_by(&self, visitor: Visitor) -> Self {
        Self {
            visitor,
            missing: Arc::default(),
            ..self.clone()
        }
    }

    pub(crate) async fn ask(&self, body: RequestBody) -> OperatorResponse {
        let answer = self.ask_once(body, None).await;
        if let OperatorResponse::Incomplete { missing, .. } = &answer {
            self.missing.get_or_init(|| missing.clone());
        }
        answer.without_notice()
    }

    /// Sends a request. A node carries out requests with the same ID only once.
    pub(crate) async fn ask_once(
        &self,
        body: RequestBody,
        id: Option<RequestId>,
    ) -> OperatorResponse {
        let id = match id {
            Some(id) => id,
            None if body.only_reads() => request_id(),
            None => self.request_id(parts::json(&body).as_bytes()),
        };
        match self.visitor.request(id, body) {
            Ok(request) => (self.answer)(request).await,
            Err(refusal) => OperatorResponse::Refused(refusal),
        }
    }

    /// Sends a request. If Tanist only observes, returns what the change would do.
    pub(crate) async fn ask_or_preview(&self, body: RequestBody) -> OperatorResponse {
        let preview = body.to_preview();
        match (self.ask_once(body, None).await, preview) {
            (OperatorResponse::Refused(RequestRefusal::ObserveOnly), Some(preview)) => {
                self.ask(preview).await
            }
            (answer, _) => answer,
        }
    }

    pub(super) async fn show(&self, screen: &Screen) -> Result<FramedPage, PageError> {
        let site = Self {
            missing: Arc::default(),
            ..self.clone()
        };
        let mut framed = site.build(screen).await?;

        if let Some(missing) = site.missing.get() {
            framed.page.parts.push(html! {
                section.part id="missing-audit-records" {
                    @for notice in render::missing_audit_records(missing) { p { (notice) } }
                }
            });
        }
        Ok(framed)
    }

    async fn build(&self, screen: &Screen) -> Result<FramedPage, PageError> {
        let status = match self.ask(RequestBody::Status).await {
            OperatorResponse::Status(status) => status,
            other => return Err(PageError::Unanswered(Box::new(other))),
        };
        let page = match screen {
            Screen::Cluster => cluster::page(self, &status).await,
            Screen::Alerts => alerts::page(self, &status).await,
            Screen::Incident(id) => incident::page(self, &status, *id).await?,
            Screen::Changes(ended) => changes::page(self, &status, *ended).await,
            Screen::Change(id) => changes::one(self, &status, *id).await?,
            Screen::Chat(draft) => chat::page(draft.as_deref()),
            Screen::Broker(id) => broker::page(self, &status, *id).await?,
            Screen::Topic(name) => topic::page_or_search(self, &status, name).await?,
            Screen::Partitions(query) => partitions::page(self, &status, query).await?,
            Screen::Topics => topics::page(self).await?,
            Screen::Groups(name) => groups::page(self, name.as_deref()).await,
            Screen::Audit(search) => audit::page(self, &status, search).await?,
            Screen::WhatIf(question) => what_if::page(self, &status, question).await?,
            Screen::Settings => settings::page(self, &status).await,
        };

        Ok(self.frame(page, status))
    }

    pub(super) fn frame(&self, page: Page, status: Box<StatusView>) -> FramedPage {
        FramedPage {
            page,
            status,
            site: self.clone(),
        }
    }
}

impl Screen {
    /// Returns the page with this address.
    pub(crate) fn at(uri: &Uri) -> Option<Self> {
        let folders: Vec<&str> = uri.path().trim_matches('/').split('/').collect();
        Some(match folders.as_slice() {
            [""] => Self::Cluster,
            ["alerts"] => Self::Alerts,
            ["incidents"] => Self::Incident(None),
            ["incidents", id] => Self::Incident(Some(incident::Failure::at(id, uri)?)),
            ["changes"] => Self::Changes(changes::Ended::at(uri)),
            ["changes", id] => Self::Change(id.parse().ok()?),
            ["chat"] => Self::Chat(parameter(uri, "say")),
            ["brokers", id] => Self::Broker(id.parse().ok()?),
            ["partitions"] => Self::Partitions(partitions::query_at(uri)?),
            ["topics"] => Self::Topics,
            ["topics", name] => Self::Topic(name.parse().ok()?),
            ["groups"] => Self::Groups(parameter(uri, "name")),
            ["audit"] => Self::Audit(audit::Search::at(uri)),
            ["whatif"] => Self::WhatIf(what_if::question_at(uri)?),
            ["settings"] => Self::Settings,
            _ => return None,
        })
    }
}

/// Returns a parameter from an address such as `/audit?about=inc-17`.
pub(super) fn parameter(uri: &Uri, name: &str) -> Option<String> {
    forms::field(uri.query()?, name)
}

impl FramedPage {
    /// Returns the whole page as HTML. The page's script gets live updates from `address`. With
    /// `None`, the page is not updated.
    pub(super) fn html(&self, address: Option<&str>) -> String {
        let load = PageLoad::new();
        let html = frame::html(&self.page, &self.status, &self.site, address, load);
        for_cluster(&load.mark_forms(&html.0), &self.status.bootstrap_servers)
    }

    /// Returns everything that can change, one element each.
    pub(super) fn fragments(&self, load: PageLoad) -> Vec<String> {
        let Self { page, status, site } = self;
        let frame = [
            frame::title(&page.title, status, site),
            frame::header(page.tab, status, site),
        ];
        frame
            .iter()
            .chain(&page.parts)
            .map(|part| for_cluster(&load.mark_forms(&part.0), &status.bootstrap_servers))
            .collect()
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let (status, why) = match self {
            Self::NotFound => (StatusCode::NOT_FOUND, "There is no such page.\n".to_owned()),
            Self::NoIncident(id) => (
                StatusCode::NOT_FOUND,
                format!("The audit log has no incident {id}.\n"),
            ),
            Self::Unanswered(answer) => {
                let status = match *answer {
                    OperatorResponse::NotFound(_) => StatusCode::NOT_FOUND,
                    _ => StatusCode::SERVICE_UNAVAILABLE,
                };
                let text = tanist_text::render::answer_text(
                    &answer,
                    tanist_text::render::Style::plain(u16::MAX),
                );
                let (first, more) = parts::first_sentence(&text);
                (status, format!("{first}\n{}", more.plain()))
            }
        };

        frame::problem(status, &why)
    }
}
