//! How a node answers people, web pages and monitoring systems.

pub(crate) mod history_reader;
pub(crate) mod long_reads;
pub(crate) mod monitoring_pages;
mod page_answers;
pub(crate) mod request_handler;
pub(crate) mod servers;
