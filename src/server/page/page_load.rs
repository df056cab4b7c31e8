//! Tells a form that is sent twice, by a double click or a reload, from the same form on a page that
//! was loaded again.

use axum::http::Uri;

use crate::command_language::respondent::{repeatable_request_id, request_id};
use tanist_model::basics::ids::RequestId;

/// The addresses of the forms that can change something.
const FORM_ADDRESSES: [&str; 3] = ["/do", "/people", "/chat"];

/// A random number that a page gets when it is loaded, and keeps through its live updates. It is the
/// idempotency key of the page's forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PageLoad(u64);

impl PageLoad {
    pub(super) fn new() -> Self {
        Self(request_id().0)
    }

    /// Returns the page that has sent a request to this address, or a new one if it names none.
    ///
    /// The last number counts. The address of a chat's answer has that of the page before it.
    pub(super) fn at(uri: &Uri) -> Self {
        let parameters = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let last = parameters.filter(|(name, _)| name == "load").last();
        let number = last.and_then(|(_, text)| text.parse().ok());
        number.map_or_else(Self::new, Self)
    }

    /// Adds this page's number to an address.
    pub(super) fn mark(self, address: &str) -> String {
        let separator = if address.contains('?') { '&' } else { '?' };
        format!("{address}{separator}load={}", self.0)
    }

    /// Adds this page's number to the address of each form. No text of a user can look like such an
    /// attribute, because its quotation marks are escaped.
    pub(super) fn mark_forms(self, html: &str) -> String {
        let attribute = |address: &str| format!(" action=\"{address}\"");
        FORM_ADDRESSES
            .iter()
            .fold(html.to_owned(), |html, address| {
                html.replace(&attribute(address), &attribute(&self.mark(address)))
            })
    }

    /// Returns the ID of this page's request with this content.
    pub(super) fn request_id(self, content: &[u8]) -> RequestId {
        repeatable_request_id(&[&self.0.to_be_bytes(), content])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_at_the_address_of_an_answer_has_its_own_number() {
        let address = PageLoad(2).mark(&PageLoad(1).mark("/chat"));
        assert_eq!(PageLoad::at(&address.parse().unwrap()), PageLoad(2));
    }
}
