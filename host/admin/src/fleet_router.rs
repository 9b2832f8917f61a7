//! The routes of a relay with several outboxes (`[outboxes]`).
//!
//! If `outbox=NAME` names one outbox, the request is served by the ordinary single-outbox routes,
//! which know nothing about the others. Any other request goes to the few routes that cover several
//! outboxes. The name can also be that of an entry of `[outboxes]` that discovers outboxes: `shops`
//! selects `shops/a` and `shops/b`.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use outboxd_store::OutboxError;
use tower_service::Service as _;

use crate::error::RequestError;
use crate::fleet::{FleetAdmin, NotOpen, OutboxScope};
use crate::guard::{Guard, check_request};
use crate::query::Fields;
use crate::{Admin, api, ui};

struct Routes {
    fleet: FleetAdmin,
    single_outbox: Router<Admin>,
    several_outboxes: Router,
    /// Renders an error page from the status and text in a request's extensions.
    error_page: Router,
}

/// All routes of a relay that delivers from `[outboxes]`.
pub fn fleet_router(fleet: FleetAdmin) -> Router {
    let guard = Guard {
        token: fleet.token.clone(),
        read_only_token: fleet.read_only_token.clone(),
        rate_limit: Arc::default(),
    };
    let routes = Routes {
        single_outbox: ui::router(fleet.relay()).merge(api::router()),
        several_outboxes: ui::fleet::router(fleet.relay())
            .nest("/api", api::fleet::router())
            .with_state(fleet.clone()),
        error_page: ui::fleet::error_router(fleet.relay()),
        fleet: fleet.clone(),
    };
    // The guard checks only what goes to `dispatch`. The three routes after it need no token.
    Router::new()
        .fallback(dispatch)
        .layer(from_fn_with_state(guard, check_request))
        .with_state::<FleetAdmin>(Arc::new(routes))
        .route("/healthz", get(crate::healthy))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(fleet)
}

async fn metrics(State(fleet): State<FleetAdmin>) -> String {
    let all_outboxes = fleet.outboxes.select(None);
    let problems = fleet.problems(&all_outboxes);
    crate::exposition::render(&fleet.metrics, &(fleet.plugins)(), &problems)
}

async fn ready(State(fleet): State<FleetAdmin>) -> (StatusCode, String) {
    let outboxes = fleet.outboxes.select(None).outboxes;
    // A rollout must not stop the older relays, which still deliver from that outbox.
    let needs_upgrade =
        outboxes.iter().any(|it| it.admin.as_ref().is_err_and(|it| it.needs_upgrade));
    let unmigrated =
        needs_upgrade.then(|| "an outbox needs \"outboxd migrate\"; see the relay's log".into());
    let all_have_errors = outboxes.iter().all(|outbox| outbox.error().is_some());
    let problem =
        unmigrated.or(all_have_errors.then(|| "no outbox works; see the relay's log".into()));
    crate::readiness(problem, &*fleet.handlers, &(fleet.plugins)())
}

/// Passes a request to the router that its `outbox=` parameter selects.
async fn dispatch(State(routes): State<Arc<Routes>>, mut request: Request) -> Response {
    let mut router = match routes.choose(&mut request) {
        Ok(router) => router,
        Err(error) if request.uri().path().starts_with("/api/") => return error.into_response(),
        Err(error) => {
            request.extensions_mut().insert((error.status(), error.text()));
            routes.error_page.clone()
        }
    };
    router.call(request).await.into_response()
}

impl Routes {
    /// Moves `outbox=` from the URL of a request to its extensions, and returns the routes for it.
    fn choose(&self, request: &mut Request) -> Result<Router, RequestError> {
        // If this function fails, the error page is rendered with this empty scope.
        request.extensions_mut().insert(OutboxScope::default());
        let mut names = Query::<Fields>::try_from_uri(request.uri())?.get_all("outbox");
        let name = names.pop();
        if !names.is_empty() {
            return Err(RequestError::BadRequest("outbox is given twice; give it once".into()));
        }
        *request.uri_mut() = without_outbox(request.uri());
        // The single-outbox routes can't list outboxes, so they never get this path.
        let lists_outboxes = request.uri().path() == "/api/outboxes";
        let outbox = name.as_deref().and_then(|name| self.fleet.outboxes.get(name));
        let router = match &outbox {
            Some(outbox) if !lists_outboxes => {
                let unavailable = |NotOpen { why, .. }: &NotOpen| {
                    OutboxError::unavailable(format!("outbox {}: {why}", outbox.name))
                };
                let admin = outbox.admin.as_ref().map_err(unavailable)?;
                // An outbox of another environment may be read, but not changed.
                admin.check_environment(request.method())?;
                // The counts of an idle outbox are not refreshed, but an operator may have changed
                // it through the CLI. Noting activity makes the relay count again.
                admin.recent.activity.note();
                self.single_outbox.clone().with_state(admin.clone())
            }
            _ => {
                // Without a name, this selects all outboxes, and with an entry's name, those that
                // it has discovered. An outbox's name gets here only for `/api/outboxes`.
                let mut selection = self.fleet.outboxes.select(name.as_deref());
                if let Some(outbox) = &outbox {
                    selection.outboxes = vec![outbox.clone()];
                }
                let matches_nothing =
                    selection.outboxes.is_empty() && selection.discovery_errors.is_empty();
                if matches_nothing && let Some(name) = &name {
                    return Err(RequestError::NotFound(format!("there is no outbox {name:?}")));
                }
                request.extensions_mut().insert(selection);
                self.several_outboxes.clone()
            }
        };
        request.extensions_mut().insert(OutboxScope { name, outbox });
        Ok(router)
    }
}

fn without_outbox(uri: &Uri) -> Uri {
    let pairs =
        uri.query().unwrap_or_default().split('&').filter(|pair| !pair.starts_with("outbox="));
    format!("{}?{}", uri.path(), Vec::from_iter(pairs).join("&"))
        .parse()
        .unwrap_or_else(|_| uri.clone())
}
