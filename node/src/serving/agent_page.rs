//! `/console`: the agent's built-in, read-only web page, rendered from the API's responses.
//!
//! It is only available locally, because a browser presents no bearer token.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::middleware::map_response;
use cairn_api::Api;
use cairn_client::ApiResponse;
use cairn_console::poller::{AgentApi, Poller};
use cairn_console::site::{self, Site, security_headers};
use cairn_types::failure::Failure;
use http_body_util::BodyExt as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

/// An in-process client that calls the API's router directly.
struct LocalApi {
    api: Api,
    routes: TowerToHyperService<Router>,
}

impl AgentApi for LocalApi {
    async fn fetch(&self, path: &str) -> Result<ApiResponse, Failure> {
        let failed = |error: &dyn std::fmt::Display| Failure::internal(format!("{path}: {error}"));
        let request = Request::get(path).body(Body::empty()).map_err(|error| failed(&error))?;
        let response = self.routes.call(request).await.map_err(|error| failed(&error))?;
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(|error| failed(&error))?.to_bytes();
        Ok(ApiResponse { status: head.status, headers: head.headers, body })
    }

    async fn ended(&self) {
        self.api.stopped().await;
    }
}

pub fn routes(api: Api) -> Router {
    let routes = TowerToHyperService::new(cairn_api::router(api.clone()));
    let poller = Poller::new(LocalApi { api, routes });
    let site = Site { poller, base: "/console", controls: None };
    site::routes(Arc::new(site)).layer(map_response(security_headers))
}
