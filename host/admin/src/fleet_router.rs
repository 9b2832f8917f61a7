//! The routes of a relay with `[outboxes]`.
//!
//! A request with `outbox=NAME` is served by the routes of a single outbox, which know nothing of the others. Any other
//! request goes to the few routes that cover several.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use outboxd_store::StoreError;
use tower_service::Service as _;

use crate::error::Problem;
use crate::fleet::{FleetAdmin, Scope};
use crate::guard::{Guard, guarded};
use crate::query::Fields;
use crate::{Admin, api, ui};

struct Routes {
    fleet: FleetAdmin,
    of_one: Router<Admin>,
    of_several: Router,
    /// Shows the [`Problem`] in a request's extensions as a page.
    of_problem: Router,
}

/// All routes of a relay that delivers from `[outboxes]`.
pub fn fleet_router(fleet: FleetAdmin) -> Router {
    let guard = Guard {
        token: fleet.token.clone(),
        read_only_token: fleet.read_only_token.clone(),
        rate_limit: Arc::default(),
    };
    let routes = Routes {
        of_one: ui::router(fleet.relay()).merge(api::router()),
        of_several: ui::fleet::router(fleet.relay()).nest("/api", api::fleet::router()).with_state(fleet.clone()),
        of_problem: ui::fleet::problem_router(fleet.relay()),
        fleet: fleet.clone(),
    };
    Router::new()
        .fallback(dispatch)
        .layer(from_fn_with_state(guard, guarded))
        .with_state::<FleetAdmin>(Arc::new(routes))
        .route("/healthz", get(crate::healthy))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(fleet)
}

async fn metrics(State(fleet): State<FleetAdmin>) -> String {
    let problems = fleet.problems(&fleet.outboxes.select(None));
    crate::exposition::render(&fleet.metrics, &(fleet.plugins)(), &problems)
}

async fn ready(State(fleet): State<FleetAdmin>) -> (StatusCode, String) {
    let none_works = fleet.outboxes.select(None).outboxes.iter().all(|outbox| outbox.error().is_some());
    crate::readiness(
        none_works.then(|| "no outbox works; see the relay's log".into()),
        &*fleet.handlers,
        &(fleet.plugins)(),
    )
}

async fn dispatch(State(routes): State<Arc<Routes>>, mut request: Request) -> Response {
    let mut router = match routes.choose(&mut request) {
        Ok(router) => router,
        Err(problem) if request.uri().path().starts_with("/api/") => return problem.into_response(),
        Err(problem) => {
            request.extensions_mut().insert((problem.status(), problem.text()));
            routes.of_problem.clone()
        }
    };
    router.call(request).await.into_response()
}

impl Routes {
    /// Moves `outbox=` from the URL of a request to its extensions, and returns the routes for it.
    fn choose(&self, request: &mut Request) -> Result<Router, Problem> {
        request.extensions_mut().insert(Scope::default());
        let mut names = Query::<Fields>::try_from_uri(request.uri())?.all("outbox");
        let name = names.pop();
        if !names.is_empty() {
            return Err(Problem::BadRequest("outbox is given twice; give it once".into()));
        }
        *request.uri_mut() = without_outbox(request.uri());
        let is_list = request.uri().path() == "/api/outboxes";
        let outbox = name.as_deref().and_then(|name| self.fleet.outboxes.get(name));
        let router = match &outbox {
            Some(outbox) if !is_list => {
                let unavailable = |why: &String| StoreError::Unavailable(format!("outbox {}: {why}", outbox.name));
                let admin = outbox.admin.as_ref().map_err(unavailable)?;
                admin.check_may(request.method())?;
                // An idle outbox is not counted, but an operator may have changed it through the CLI.
                admin.recent.activity.note();
                self.of_one.clone().with_state(admin.clone())
            }
            _ => {
                let mut selection = self.fleet.outboxes.select(name.as_deref());
                if let Some(outbox) = &outbox {
                    selection.outboxes = vec![outbox.clone()];
                }
                if let Some(name) =
                    name.as_ref().filter(|_| selection.outboxes.is_empty() && selection.problems.is_empty())
                {
                    return Err(Problem::NotFound(format!("there is no outbox {name:?}")));
                }
                request.extensions_mut().insert(selection);
                self.of_several.clone()
            }
        };
        request.extensions_mut().insert(Scope { name, outbox });
        Ok(router)
    }
}

fn without_outbox(uri: &Uri) -> Uri {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.starts_with("outbox="));
    format!("{}?{}", uri.path(), Vec::from_iter(pairs).join("&")).parse().unwrap_or_else(|_| uri.clone())
}
