//! The HTTP routes, with one file for each resource.

mod ack;
mod activity;
mod analytics;
mod configure;
mod console;
mod consumer_groups;
mod context;
mod counts;
mod dead_letters;
mod dlq;
mod health;
mod lease;
mod live_status;
mod message_list;
mod message_search;
mod messages;
mod metrics;
mod openapi;
mod pop;
mod push;
mod replay_plans;
mod resources;
mod status;
mod system;
mod timers;
mod traces;
mod transaction;

use crate::error::Problem;
use crate::middleware::{body, request};
use crate::state::Shared;
use axum::Router;
use axum::extract::DefaultBodyLimit;

pub fn router(app: Shared) -> Router {
    let resources = [
        push::routes(),
        pop::routes(),
        ack::routes(),
        lease::routes(),
        transaction::routes(),
        configure::routes(),
        resources::routes(),
        messages::routes(),
        message_search::routes(),
        dlq::routes(),
        dead_letters::routes(),
        replay_plans::routes(),
        consumer_groups::routes(),
        traces::routes(),
        timers::routes(),
        health::routes(),
        system::routes(),
        status::routes(),
        analytics::routes(),
        metrics::routes(),
        live_status::routes(),
        console::routes(),
        openapi::routes(),
    ];
    let served = resources
        .into_iter()
        .fold(Router::new(), Router::merge)
        .fallback(|| async { Problem::no_such_route() })
        .layer(DefaultBodyLimit::disable())
        .layer(axum::middleware::from_fn_with_state(app.clone(), body::read))
        .layer(axum::middleware::from_fn_with_state(app.clone(), request::handle))
        .with_state(app);
    // Wrap the whole axum `Router` in this layer, because per-route layers run before axum adds the `Allow` header.
    Router::new().fallback_service(served).layer(axum::middleware::map_response(request::explain_wrong_method))
}

#[cfg(test)]
mod authorization_tests;
#[cfg(test)]
mod tests;
