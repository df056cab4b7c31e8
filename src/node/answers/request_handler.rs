//! Answers requests from operators. Requests about the audit log are answered on this node, and the
//! controller answers the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};

use super::history_reader::{HistoryReader, history_unavailable};
use super::long_reads::LongReads;
use crate::adapters::language_model::{LanguageModel, ToolUse};
use crate::command_language::assistant::chat_tools;
use crate::command_language::conversation::add_effects;
use crate::config::sections::AlertsSection;
use crate::driver::PendingRequest;
use crate::node::checkup;
use crate::node::checkup::conclusions::conclude;
use crate::node::kafka_access::{KafkaAccess, query_cluster_id};
use crate::node::node_clock::NodeClock;
use crate::node::services::alerts;
use crate::node::services::consumer_groups::GroupReports;
use crate::node::services::event_recorder::{advise_timeouts, find_past_partition, list_events};
use crate::ports::Reviewer as _;
use crate::server::people::People;
use tanist_failover::policy::Mode;
use tanist_model::answer::change::ChangeWait;
use tanist_model::answer::checkup::{CheckupSettings, ModeSource};
use tanist_model::answer::event::PastState;
use tanist_model::answer::impact::Impact;
use tanist_model::answer::incident::{PresentLeaders, summarize};
use tanist_model::answer::response::{AnswerFound, NotFound, OperatorResponse, RequestRefusal};
use tanist_model::answer::status::{PlanSummary, StatusView};
use tanist_model::basics::ids::IncidentId;
use tanist_model::basics::input::DigestPrefix;
use tanist_model::basics::moment::Moment;
use tanist_model::basics::time::Timestamp;
use tanist_model::change::request::ChangeCommand;
use tanist_model::failover::observation::ProbeError;
use tanist_model::failover::review::HouseRule;
use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;
use tanist_model::operator::chat::{Focus, ModelTurn, Sentence};
use tanist_model::operator::query::{GroupQuery, PastPartition};
use tanist_model::operator::request::{AnsweredBy, OperatorRequest, RequestBody};
use tanist_model::settings::changeable::HOUSE_RULES;
use tanist_monitor::risks::expiring_certificates;
use tanist_monitor::{AnswerSettings, SharedMonitor};
use tanist_store::events::EventFiles;
use tanist_text::chat::{Context, Names, understand};
use tanist_text::render::alerts::OTHER_CLUSTER_REMEDY;
use tanist_text::render::moment_ms;
use tanist_text::render::{add_leadership, consumer_groups, past_partition};

/// Limit for the answer of the trio leader's monitor, which needs a few milliseconds.
const TRIO_LEADERS_MONITOR_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a dry run waits for the language model's review. A small model on a busy machine can
/// need a minute, and the client waits two minutes for the whole answer.
const DRY_RUN_REVIEW_TIMEOUT: Duration = Duration::from_secs(90);

/// How long the answer to a requested change waits for the language model's review. After this
/// time, the answer says that the review is still missing.
const RULE_CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const RULE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The part of a request's time that is left to complete an answer from the audit log.
const AFTER_AUDIT_LOG: Duration = Duration::from_secs(2);

const CLUSTER_NAME_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a restart check waits for metadata that is newer than the request. New metadata then
/// arrives every 1 to 2.5 s.
const NEW_METADATA_TIMEOUT: Duration = Duration::from_secs(5);
const NEW_METADATA_CHECK_INTERVAL: Duration = Duration::from_millis(20);
const NO_METADATA: OperatorResponse = OperatorResponse::Refused(RequestRefusal::NoMetadata);

pub(crate) struct RequestHandler {
    pub(crate) history_reader: HistoryReader,
    pub(crate) long_reads: LongReads,
    pub(crate) questions: mpsc::Sender<PendingRequest>,
    pub(crate) kafka: KafkaAccess,
    pub(crate) monitor: SharedMonitor,
    pub(crate) groups: GroupReports,
    pub(crate) clock: NodeClock,
    pub(crate) answer_settings: AnswerSettings,
    pub(crate) detect_timeout: Duration,
    pub(crate) replace_silent_after: Duration,
    pub(crate) failover_waits: Duration,
    pub(crate) isolate_after: Option<Duration>,
    pub(crate) alerts: AlertsSection,
    pub(crate) mode: watch::Receiver<Mode>,
    pub(crate) people: People,
    pub(crate) events: EventFiles,
    pub(crate) reviewer: Option<Arc<LanguageModel>>,
    /// `None` if `llm.chat` is off.
    pub(crate) chat_model: Option<Arc<LanguageModel>>,
    pub(crate) house_rules_in_file: Vec<HouseRule>,
}

impl RequestHandler {
    pub(crate) async fn handle(&self, mut request: OperatorRequest) -> OperatorResponse {
        let as_sent = request.body.clone();
        request.body.fix_times(self.clock.utc());
        let body = request.body.clone();
        let answer = match self.find_answer(request, &as_sent).await {
            unfinished @ OperatorResponse::Refused(RequestRefusal::StillReading { .. }) => {
                return unfinished;
            }
            OperatorResponse::OutcomeUnknown => OperatorResponse::unanswered(&body),
            answer => answer,
        };
        let is_empty = match &answer {
            OperatorResponse::Events(view) => view.events.is_empty(),
            OperatorResponse::Explained(explanation) => explanation.found == AnswerFound::No,
            OperatorResponse::PastPartition(view) => {
                matches!(
                    view.state,
                    PastState::Unknown | PastState::NotRecorded { .. }
                )
            }
            _ => false,
        };

        let unknown = if is_empty {
            self.monitor.with(|monitor| monitor.unknown_name(&body))
        } else {
            None
        };
        let answer = unknown.map_or(answer, OperatorResponse::NotFound);
        if body.rule().answered_by == AnsweredBy::AuditLog {
            self.history_reader.with_missing_audit_records(answer).await
        } else {
            answer
        }
    }

    /// Answers from the audit log, however long it is. `as_sent` still has the times of the request
    /// as a person wrote them, so that it equals the next request of the same command.
    async fn read_audit_log(&self, body: &RequestBody, as_sent: &RequestBody) -> OperatorResponse {
        let (session_timeout, metadata) = self.monitor.with(|monitor| {
            let readings = monitor.readings();
            let current = readings.metadata.as_ref();
            let metadata = current.map(|current| Arc::clone(&current.metadata));
            (readings.session_timeout(), metadata)
        });
        let now_ms = self.clock.wall_ms();

        let begin = |records_read| {
            let body = body.clone();
            let mut reader = self.history_reader.clone();
            reader.store = reader.store.counting(records_read);
            async move {
                let answer = reader.answer(&body, metadata.as_deref(), session_timeout, now_ms);
                answer.await
            }
        };
        let within = body.rule().within.saturating_sub(AFTER_AUDIT_LOG);
        self.long_reads.answer(as_sent, within, begin).await
    }

    async fn find_answer(
        &self,
        request: OperatorRequest,
        as_sent: &RequestBody,
    ) -> OperatorResponse {
        match &request.body {
            RequestBody::PlanList => self.plans(&request, None).await,
            RequestBody::PlanShow { digest } => self.plans(&request, Some(digest)).await,
            RequestBody::Status => self
                .status(&request)
                .await
                .map_or_else(|answer| *answer, OperatorResponse::Status),
            RequestBody::RestartCheck(_) | RequestBody::RestartStatus => {
                self.ask_controller(request).await
            }
            body if body.rule().answered_by == AnsweredBy::TrioLeadersMonitor => {
                self.ask_trio_leaders_monitor(request).await
            }
            RequestBody::Checkup => self.checkup(&request).await,
            RequestBody::TestAlerts { level } => {
                OperatorResponse::AlertsTested(alerts::test(&self.alerts, *level).await)
            }
            RequestBody::People => self.list_people().await,
            RequestBody::Interpret { sentence, focus } => {
                self.interpret(&request, sentence, focus).await
            }
            RequestBody::Converse {
                messages,
                without_tools,
            } => OperatorResponse::Said(match &self.chat_model {
                Some(model) => {
                    let use_of_tools = if *without_tools {
                        ToolUse::UsedUp
                    } else {
                        ToolUse::Allowed
                    };
                    model
                        .converse(
                            messages,
                            chat_tools(),
                            use_of_tools,
                            self.house_rules(&request),
                        )
                        .await
                }
                None => ModelTurn::Off,
            }),
            RequestBody::ConsumerGroups { incident } => {
                self.consumer_groups(&request, *incident).await
            }
            body if body.rule().answered_by == AnsweredBy::AuditLog => {
                let answer = self.read_audit_log(body, as_sent).await;
                self.with_leaders(&request, answer).await
            }
            RequestBody::Events(filter) => {
                list_events(&self.events, filter.clone(), self.clock.wall_ms()).await
            }
            RequestBody::PastPartition(past) => self.past_partition(past.clone()).await,
            RequestBody::Change(ChangeCommand::Advise) => self.advise(request).await,
            RequestBody::WhatIf(_) | RequestBody::Change(ChangeCommand::Preview { .. }) => {
                self.dry_run(request).await
            }
            RequestBody::Change(ChangeCommand::Propose { .. } | ChangeCommand::Suggest { .. }) => {
                self.request_change(request).await
            }
            _ => self.ask_controller(request).await,
        }
    }

    /// Returns the house rules that apply now, or `None` if they are not known.
    async fn house_rules(&self, request: &OperatorRequest) -> Option<Vec<HouseRule>> {
        let status = self.controller_status(request).await.ok()?;
        match status.settings.get(HOUSE_RULES) {
            Some(changed) => serde_json::from_str(&changed.value).ok(),
            None => Some(self.house_rules_in_file.clone()),
        }
    }

    /// Asks the controller for a dry run. If its answer contains a question for the language model,
    /// asks the model and adds the review.
    async fn dry_run(&self, request: OperatorRequest) -> OperatorResponse {
        let mut answer = self.ask_controller(request).await;
        let review = match &mut answer {
            OperatorResponse::WhatIf(view) => view.review.as_mut(),
            OperatorResponse::Change(view) => view.review.as_mut(),
            _ => None,
        };
        if let Some(review) = review {
            **review = self
                .reviewer
                .review(&review.brief, DRY_RUN_REVIEW_TIMEOUT)
                .await;
        }

        answer
    }

    /// Requests a change, and waits for the language model's check of the house rules before it
    /// answers. The person then learns at once whether the change has to wait.
    async fn request_change(&self, request: OperatorRequest) -> OperatorResponse {
        let mut answer = self.ask_controller(request.clone()).await;
        let began = self.clock.now();
        while let OperatorResponse::Change(view) = &answer
            && let (Some(change), Some(ChangeWait::Review)) = (view.summary.id, &view.summary.waits)
            && self.clock.now().since(began) < RULE_CHECK_TIMEOUT
        {
            tokio::time::sleep(RULE_CHECK_INTERVAL).await;
            let body = RequestBody::Change(ChangeCommand::Show { change });
            // A node that is not the trio leader learns of the new change a moment later. Until it
            // does, keep the previous answer.
            if let shown @ OperatorResponse::Change(_) = self
                .ask_controller(OperatorRequest {
                    body,
                    ..request.clone()
                })
                .await
            {
                answer = shown;
            }
        }

        answer
    }

    async fn checkup(&self, request: &OperatorRequest) -> OperatorResponse {
        let status = match self.status(request).await {
            Ok(status) => status,
            Err(answer) => return *answer,
        };
        let mode = *self.mode.borrow();
        let mode_source = ModeSource::RunningNode;
        let known = CheckupSettings {
            mode,
            mode_source,
            fast_failover: status.fast_failover,
            timeout: self.detect_timeout,
            replace_silent_after: self.replace_silent_after,
            failover_waits: self.failover_waits,
            isolate_after: self.isolate_after,
        };

        match checkup::check_for_node(&self.kafka, known).await {
            Some(mut checkup) => {
                checkup.hidden_partitions = status.hidden_partitions;
                checkup.broker_timeouts = self.monitor.with(|monitor| monitor.broker_timeouts());
                OperatorResponse::Checkup(Box::new(conclude(checkup)))
            }
            None => NO_METADATA,
        }
    }

    async fn list_people(&self) -> OperatorResponse {
        if self.history_reader.awaits_admission().await {
            return OperatorResponse::Refused(RequestRefusal::NotAdmitted);
        }

        OperatorResponse::People(self.people.view())
    }

    async fn past_partition(&self, past: PastPartition) -> OperatorResponse {
        find_past_partition(&self.events, &self.monitor, past, self.clock.wall_ms()).await
    }

    /// Finds out what a sentence means. This has a thread of its own, because a cluster can have
    /// many topics, and a slow answer must not delay a failover.
    async fn interpret(
        &self,
        request: &OperatorRequest,
        sentence: &Sentence,
        focus: &Focus,
    ) -> OperatorResponse {
        let body = RequestBody::Groups(GroupQuery::default());
        let groups = match self
            .ask_trio_leaders_monitor(OperatorRequest {
                body,
                ..request.clone()
            })
            .await
        {
            OperatorResponse::Groups(view) => {
                view.groups.into_iter().map(|group| group.name).collect()
            }
            _ => BTreeSet::new(),
        };

        let metadata = self.monitor.with(|monitor| {
            monitor
                .readings()
                .metadata
                .as_ref()
                .map(|now| now.metadata.clone())
        });
        let sentence = sentence.clone();
        let focus = focus.clone();
        let now = self.clock.utc();

        let found = tokio::task::spawn_blocking(move || {
            let metadata = metadata.unwrap_or_default();
            let names = Names {
                groups,
                ..Names::of(&metadata)
            };
            let context = Context {
                names: &names,
                focus: &focus,
                now,
            };

            let mut found = understand(&sentence, context);
            add_effects(&mut found, &metadata);
            found
        });

        found.await.map_or(NO_METADATA, |found| {
            OperatorResponse::Interpreted(Box::new(found))
        })
    }

    async fn ask_trio_leaders_monitor(&self, request: OperatorRequest) -> OperatorResponse {
        match tokio::time::timeout(
            TRIO_LEADERS_MONITOR_TIMEOUT,
            self.ask_controller(request.clone()),
        )
        .await
        {
            // The trio leader may just have failed, so answer from this node's own monitor. It
            // knows everything except recent log end offsets and the consumer groups.
            Err(_) | Ok(OperatorResponse::OutcomeUnknown) => self.ask_monitor(&request).await,
            Ok(answer) => answer,
        }
    }

    /// Returns the consumer groups that read the topics of an incident.
    async fn consumer_groups(
        &self,
        request: &OperatorRequest,
        incident: IncidentId,
    ) -> OperatorResponse {
        match self.history_reader.incident_records(incident).await {
            Ok(records) if records.is_empty() => {
                OperatorResponse::NotFound(NotFound::Incident(incident))
            }
            Ok(records) => {
                let records = records.iter().map(|entry| (entry.index, &entry.record));
                let records = Vec::from_iter(records);
                let present = PresentLeaders::Unknown;
                let topics: BTreeSet<String> =
                    summarize(incident, &records, present, DEFAULT_SESSION_TIMEOUT)
                        .take(1)
                        .flat_map(|summary| summary.leaders.topics.into_values())
                        .collect();
                if topics.is_empty() {
                    return NO_METADATA;
                }
                let body = RequestBody::Groups(GroupQuery { name: None, topics });
                self.ask_trio_leaders_monitor(OperatorRequest {
                    body,
                    ..request.clone()
                })
                .await
            }
            Err(error) => history_unavailable(error),
        }
    }

    /// Returns the planner's advice, and adds two things that the planner does not know: the
    /// current impact on clients, and advice from the recorded events.
    async fn advise(&self, request: OperatorRequest) -> OperatorResponse {
        let mut answer = self.ask_controller(request.clone()).await;
        if let OperatorResponse::Advice(view) = &mut answer {
            if let Ok(status) = self.status(&request).await {
                let now = self.clock.now();
                let settings = self.answer_settings;
                self.monitor
                    .with(|monitor| monitor.complete_advice(view, &status, now, settings));
            }
            let mode = *self.mode.borrow();
            view.advice
                .extend(advise_timeouts(&self.events, mode, self.clock.wall_ms()).await);
        }

        answer
    }

    /// Adds facts that the audit log lacks to the answer of `tanist why`. For a partition at a
    /// given time, it adds who led the partition then. For a broker, it adds why the broker leads
    /// more partitions than others. For an incident, it adds which consumer groups read the
    /// affected partitions. For a partition or a topic, it adds the present leaders.
    async fn with_leaders(
        &self,
        request: &OperatorRequest,
        mut answer: OperatorResponse,
    ) -> OperatorResponse {
        let (RequestBody::Why { question }, OperatorResponse::Explained(explanation)) =
            (&request.body, &mut answer)
        else {
            return answer;
        };

        self.monitor
            .with(|monitor| monitor.add_present_leaders(question, explanation));

        if let Some(broker) = question.only_broker()
            && let Some(view) = self.monitor.with(|monitor| monitor.leadership(broker))
            && let Ok(status) = self.status(request).await
        {
            let failed = status
                .incidents
                .iter()
                .map(|incident| incident.broker)
                .collect();
            add_leadership(
                explanation,
                &view,
                &failed,
                &status.maintenance,
                &status.demotions,
            );
        }

        if let Some(incident) = question.incident
            && explanation.found == AnswerFound::Yes
            && let OperatorResponse::Groups(view) = self.consumer_groups(request, incident).await
        {
            explanation
                .lines
                .push(format!("  consumer groups: {}", consumer_groups(&view)));
        }

        // The leader must be from the same second as the explanation.
        let now_ms = self.clock.wall_ms();
        let at = question.moment.map(|asked| {
            let ago_ms = now_ms.saturating_sub(question.last_second_ms(moment_ms(asked, now_ms)));
            Moment::Ago(Duration::from_millis(ago_ms))
        });
        if let Some((partition, at)) = question.partition.clone().zip(at)
            && let OperatorResponse::PastPartition(view) = find_past_partition(
                &self.events,
                &self.monitor,
                PastPartition { partition, at },
                now_ms,
            )
            .await
            && let PastState::Known { .. } = view.state
        {
            explanation.lines.insert(0, past_partition(&view));
            explanation.found = AnswerFound::Yes;
        }

        answer
    }

    async fn controller_status(
        &self,
        request: &OperatorRequest,
    ) -> Result<Box<StatusView>, Box<OperatorResponse>> {
        let answer = self
            .ask_controller(OperatorRequest {
                body: RequestBody::Status,
                ..request.clone()
            })
            .await;
        if let OperatorResponse::Status(view) = answer {
            Ok(view)
        } else {
            Err(Box::new(answer))
        }
    }

    /// Asks the trio leader for the current impact of failures on clients. Returns `None` if this
    /// node is the trio leader, or if the trio leader does not respond soon.
    async fn trio_leaders_impacts(
        &self,
        request: &OperatorRequest,
        status: &StatusView,
    ) -> Option<Vec<Impact>> {
        status.trio_leader.filter(|leader| *leader != status.node)?;
        let request = OperatorRequest {
            body: RequestBody::Impacts,
            ..request.clone()
        };
        match tokio::time::timeout(TRIO_LEADERS_MONITOR_TIMEOUT, self.ask_controller(request)).await
        {
            Ok(OperatorResponse::Impacts(impacts)) => Some(impacts),
            _ => None,
        }
    }

    /// Returns the controller's status. Adds problems of this node and plans from the audit log,
    /// which the controller does not know.
    async fn status(
        &self,
        request: &OperatorRequest,
    ) -> Result<Box<StatusView>, Box<OperatorResponse>> {
        let mut view = self.controller_status(request).await?;
        let impacts = self.trio_leaders_impacts(request, &view).await;
        self.monitor
            .with(|monitor| monitor.complete_status(&mut view, impacts, self.clock.now()));
        let authentication = self.kafka.authentication_problems();
        if let Some(reason) = authentication.broken_certificate_files {
            view.problems.push(format!(
                "This node's certificate files are broken. {reason} Good files need no restart."
            ));
        }
        view.problems.extend(authentication.failures);
        view.problems.extend(self.history_reader.problems().await);
        if view
            .unavailable_probes
            .iter()
            .any(|probe| probe.error == ProbeError::WrongCluster)
        {
            view.problems.push(self.describe_wrong_cluster().await);
        }

        match self.history_reader.plans(Vec::new(), &view.incidents).await {
            Ok(plans) => view.plans.extend(plans.into_iter().map(|plan| PlanSummary {
                digest: plan.digest,
                incident: plan.incident,
                state: plan.state,
            })),
            Err(error) => view
                .problems
                .push(format!("This node's audit log does not respond: {error}.")),
        }

        Ok(view)
    }

    /// Explains that the brokers belong to a different cluster than this node, and names both.
    async fn describe_wrong_cluster(&self) -> String {
        let cluster_id =
            tokio::time::timeout(CLUSTER_NAME_TIMEOUT, query_cluster_id(&self.kafka)).await;
        let brokers_cluster = match cluster_id {
            Ok(Ok(id)) => format!("Kafka cluster {id}"),
            Ok(Err(_)) | Err(_) => "another Kafka cluster".to_owned(),
        };
        let node_cluster = &self.history_reader.cluster;
        let brokers = self
            .kafka
            .brokers
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");

        format!(
            "The brokers at {brokers} belong to {brokers_cluster}, but this node belongs to \
             {node_cluster}, so it sends no changes. {OTHER_CLUSTER_REMEDY}"
        )
    }

    /// Lists the plans that are active, stopped by the guard, or would have run in `observe` mode,
    /// or shows the plan with the digest `wanted`.
    async fn plans(
        &self,
        request: &OperatorRequest,
        wanted: Option<&DigestPrefix>,
    ) -> OperatorResponse {
        let answer = self
            .ask_controller(OperatorRequest {
                body: RequestBody::PlanList,
                ..request.clone()
            })
            .await;
        let OperatorResponse::Plans(active) = answer else {
            return answer;
        };

        // Ask only for the controller's status, because the complete status would wait for the
        // audit log.
        let view = match self.controller_status(request).await {
            Ok(view) => view,
            Err(answer) => return *answer,
        };
        self.history_reader
            .answer_about_plans(active, &view.incidents, wanted)
            .await
    }

    /// Answers the requests that need recent log end offsets, on the trio leader.
    pub(crate) async fn ask_monitor(&self, request: &OperatorRequest) -> OperatorResponse {
        if let RequestBody::Groups(query) = &request.body {
            return self.answer_about_groups(query.clone()).await;
        }

        let asked_at = self.clock.now();
        if let RequestBody::RestartCheck(_) | RequestBody::RestartStatus = &request.body {
            self.await_metadata(asked_at).await;
        }

        let status = match self.controller_status(request).await {
            Ok(status) => status,
            Err(answer) => return *answer,
        };
        let now = self.clock.now();
        let mut answer = self.monitor.with(|monitor| {
            monitor.answer(&request.body, &status, asked_at, now, self.answer_settings)
        });
        if let OperatorResponse::Risks(view) = &mut answer {
            view.risks.extend(expiring_certificates(
                self.kafka.certificate_expiry(),
                self.clock.wall_ms(),
            ));
            view.risks.sort();
        }

        answer
    }

    /// Answers a query about consumer groups from the last report about them. With thousands of
    /// groups this takes milliseconds, so it runs on another thread.
    async fn answer_about_groups(&self, query: GroupQuery) -> OperatorResponse {
        if query.topics.len() == 1
            && let Some(topic) = query.topics.first()
            && let Some(unknown) = self.monitor.with(|monitor| monitor.unknown_topic(topic))
        {
            return OperatorResponse::NotFound(unknown);
        }

        let report = self.groups.borrow().clone();
        let answer = tokio::task::spawn_blocking(move || Some(report?.answer(&query))).await;
        answer
            .ok()
            .flatten()
            .unwrap_or(OperatorResponse::Refused(RequestRefusal::GroupsNotRead))
    }

    /// Waits until the monitor has metadata that is newer than `asked_at`, or until a timeout. In
    /// older metadata, a broker that has just been restarted could still seem to be in sync.
    async fn await_metadata(&self, asked_at: Timestamp) {
        while !self
            .monitor
            .with(|monitor| monitor.has_metadata_since(asked_at))
            && self.clock.now().since(asked_at) < NEW_METADATA_TIMEOUT
        {
            tokio::time::sleep(NEW_METADATA_CHECK_INTERVAL).await;
        }
    }

    /// Passes a request to this node's controller, or to the trio leader if it needs that node.
    pub(super) async fn ask_controller(&self, request: OperatorRequest) -> OperatorResponse {
        let timeout = request.body.rule().within;
        let (reply, answer) = oneshot::channel();
        if self
            .questions
            .send(PendingRequest { request, reply })
            .await
            .is_err()
        {
            return OperatorResponse::OutcomeUnknown;
        }

        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => OperatorResponse::OutcomeUnknown,
        }
    }
}
