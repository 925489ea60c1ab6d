//! The embedded web console. Its assets hold no data, so they need no token.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY};
use axum::routing::get;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const ASSETS: [(&str, &str, &str); 3] = [
    ("/", "text/html; charset=utf-8", include_str!("../../../console/dist/index.html")),
    ("/app.js", "text/javascript; charset=utf-8", include_str!("../../../console/dist/app.js")),
    ("/app.css", "text/css; charset=utf-8", include_str!("../../../console/dist/app.css")),
];

pub(super) fn routes() -> Router {
    ASSETS.into_iter().fold(Router::new(), |routes, (path, media_type, content)| {
        let headers = [
            (CONTENT_TYPE, media_type),
            (CONTENT_SECURITY_POLICY, POLICY),
            (CACHE_CONTROL, "no-cache"),
            (REFERRER_POLICY, "no-referrer"),
        ];
        routes.route(path, get((headers, content)))
    })
}
