//! The layer that gives every page its navigation, and keeps it and each redirect on its channel, whichever route serves it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::{Query, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use cairn_client::Client;
use cairn_console::address;
use cairn_console::editor::pages::with_banner;
use cairn_console::frame::Frame;
use cairn_console::page::with_frame;
use cairn_console::poller::ChannelQuery;
use cairn_console::site::{Site, error_page};
use cairn_types::failure::Failure;

/// After this time, a page is served without its links to other channels.
const CHANNELS_TIMEOUT: Duration = Duration::from_secs(1);

/// A response extension from a route that chooses its own channel, or finds none.
#[derive(Clone)]
pub(super) struct Chosen(pub(super) Option<String>);

/// A response extension with a line for the top of an editing page.
#[derive(Clone)]
pub(super) struct Banner(pub(super) maud::Html);

/// Returns the channel that an address names.
pub(super) fn requested(uri: &Uri) -> Option<String> {
    Query::<ChannelQuery>::try_from_uri(uri).ok()?.0.channel
}

pub(super) async fn layer(
    State(site): State<Arc<Site<Client>>>,
    request: Request,
    next: Next,
) -> Response {
    let (uri, requested) = (request.uri().clone(), requested(request.uri()));
    let is_navigation = request.method() == Method::GET
        && request.headers().get("sec-fetch-mode").is_some_and(|mode| mode == "navigate");
    let (mut head, mut body) = next.run(request).await.into_parts();
    let kind = head.headers.get(CONTENT_TYPE);
    let is_html = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    let is_page = is_html && head.status.is_success();
    if let Some(Banner(banner)) = head.extensions.remove().filter(|_| is_html) {
        let page = to_bytes(body, usize::MAX).await.unwrap_or_default();
        body = with_banner(&String::from_utf8_lossy(&page), banner).into();
        head.headers.remove(CONTENT_LENGTH);
    }
    let channel = match head.extensions.remove() {
        Some(Chosen(channel)) => channel,
        // The page of an unknown channel must offer a way out.
        None if uri.path() == "/" && head.status == StatusCode::NOT_FOUND => None,
        None if requested.is_none() && is_page => {
            site.poller.poll(None, false).await.ok().map(|cached| cached.view.channel.clone())
        }
        None => requested.clone(),
    };
    let Some(channel) = channel else { return Response::from_parts(head, body) };
    // Only browsers have an address bar, and scripts may not follow redirects.
    if is_navigation && is_page && requested.as_ref() != Some(&channel) {
        let url = address::switch(uri.path(), uri.query().unwrap_or_default(), &channel);
        return Redirect::to(&url).into_response();
    }
    let target = head.headers.get(LOCATION).and_then(|url| url.to_str().ok());
    if let Some(url) = target.and_then(|url| address::pin(url, &channel).parse().ok()) {
        head.headers.insert(LOCATION, url);
    }
    if is_html {
        head.headers.remove(CONTENT_LENGTH);
        let polled =
            tokio::time::timeout(CHANNELS_TIMEOUT, site.poller.poll(Some(&channel), false));
        let polled = polled.await.ok().and_then(Result::ok);
        let frame = Frame {
            base: site.base,
            path: uri.path(),
            channel: &channel,
            channels: polled.as_ref().map_or(&[], |cached| &cached.view.channels),
            has_controls: true,
            has_editor: site.controls.as_ref().is_some_and(|controls| controls().has_editor),
        };
        body = match to_bytes(body, usize::MAX).await {
            Ok(page) => {
                let page = with_frame(&String::from_utf8_lossy(&page), &frame);
                address::pin_html(&page, &channel).into()
            }
            Err(error) => return error_page(&Failure::internal(error.to_string()), ""),
        };
    }
    Response::from_parts(head, body)
}
