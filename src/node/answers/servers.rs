//! The servers of a node for people and monitoring systems: the Unix socket and the HTTP port.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::monitoring_pages::MonitoringPages;
use super::page_answers::PageAnswers;
use crate::server::access::Access;
use crate::server::http::HttpServer;
use crate::server::page::site::{Answer, Site, SiteOptions};
use crate::server::routes::routes;
use crate::server::socket::SocketServer;

/// Starts both servers and returns their tasks. The socket's task ends after `stop`, when its last
/// answers are sent.
pub(crate) fn start_servers(
    socket: SocketServer,
    http: HttpServer,
    access: Access,
    site: SiteOptions,
    pages: MonitoringPages,
    stop: impl Future<Output = ()> + Send + 'static,
) -> (JoinHandle<()>, JoinHandle<()>) {
    let handler = Arc::clone(&pages.handler);
    let pages = Arc::new(pages);
    let answers = Arc::new(PageAnswers::new(Arc::clone(&handler)));
    let for_commands: Answer = Arc::new(move |request| {
        let handler = Arc::clone(&handler);
        Box::pin(async move { handler.handle(request).await })
    });
    let for_commands = access.people.refusals.watch_approvals(for_commands);
    let socket = tokio::spawn(socket.serve(Arc::clone(&for_commands), access.people.clone(), stop));
    let http = tokio::spawn(async move {
        let answer = move |page| {
            let pages = Arc::clone(&pages);
            async move { pages.page(page).await }
        };
        let for_page: Answer = Arc::new(move |request| {
            let answers = Arc::clone(&answers);
            Box::pin(async move { answers.answer(request).await })
        });
        let for_page = access.people.refusals.watch_approvals(for_page);
        let site = Site::new(for_page, access.local.clone(), site);
        http.serve(answer, routes(site, for_commands, access)).await;
    });

    (socket, http)
}
