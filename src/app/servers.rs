//! The servers of a node for people and monitoring systems: the Unix socket and the HTTP port.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::monitoring_pages::MonitoringPages;
use super::page_answers::PageAnswers;
use super::request_handler::RequestHandler;
use crate::api::access::Access;
use crate::api::http::HttpServer;
use crate::api::page::site::{Answer, Site, SiteOptions};
use crate::api::routes::routes;
use crate::api::socket::SocketServer;

pub(super) struct Servers {
    pub(super) socket: SocketServer,
    pub(super) http: HttpServer,
    pub(super) web: WebOptions,
}

/// For the web page and the HTTP API.
pub(super) struct WebOptions {
    pub(super) access: Access,
    pub(super) site: SiteOptions,
}

/// The tasks of the servers.
pub(super) struct RunningServers {
    /// Ends after `stop`, when the answers in progress are sent.
    pub(super) socket: JoinHandle<()>,
    pub(super) http: JoinHandle<()>,
}

impl Servers {
    pub(super) fn start(
        self,
        handler: Arc<RequestHandler>,
        pages: MonitoringPages,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> RunningServers {
        let (pages, answers) = (Arc::new(pages), Arc::new(PageAnswers::new(Arc::clone(&handler))));
        let for_commands: Answer = Arc::new(move |request| {
            let handler = Arc::clone(&handler);
            Box::pin(async move { handler.handle(request).await })
        });
        let people = self.web.access.people.clone();
        let socket = tokio::spawn(self.socket.serve(Arc::clone(&for_commands), people, stop));
        let http = tokio::spawn(async move {
            let answer = move |page| {
                let pages = Arc::clone(&pages);
                async move { pages.page(page).await }
            };
            let for_page: Answer = Arc::new(move |request| {
                let answers = Arc::clone(&answers);
                Box::pin(async move { answers.answer(request).await })
            });
            let WebOptions { access, site: options } = self.web;
            let site = Site::new(for_page, access.local.clone(), options);
            self.http.serve(answer, routes(site, for_commands, access)).await;
        });
        RunningServers { socket, http }
    }
}
