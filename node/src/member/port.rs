//! What is served on the one port: gRPC, and beside it plain HTTP, for Heat's clients, monitors and browsers.
//!
//! Knows how a request shows which of the two it is, and nothing of what is asked.

use std::{
    convert::Infallible,
    future::{Future, ready},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use anneal_api::access::{line::Line, token::without_tokens};
use anneal_telemetry::traces::TracedCall;
use axum::Router;
use tonic::{
    Status,
    body::Body,
    codegen::http::{
        Request, Response,
        header::{CONTENT_TYPE, ORIGIN},
    },
    service::Routes,
};
use tower::{Layer, Service};

use super::{
    browser::{self, Browsers},
    door::{Counted, Door, Guarded},
    web,
};

/// What gRPC requests say of their content, and no other.
const GRPC: &[u8] = b"application/grpc";

/// Makes the port's service of the gRPC services.
#[derive(Clone)]
pub(super) struct Serving {
    pub(super) door: Door,
    pub(super) cluster_id: String,
    /// What monitors ask.
    pub(super) monitors: Router,
    pub(super) browsers: Browsers,
}

impl Layer<Routes> for Serving {
    type Service = Port;

    fn layer(&self, grpc: Routes) -> Port {
        let grpc = self.door.layer(grpc);
        // It asks the services as whoever calls it would, through the same door.
        let heat = anneal_heat::router(grpc.clone(), &self.cluster_id);
        let pages = anneal_ui::router(grpc.clone()).merge(self.browsers.router());
        Port {
            door: self.door.clone(),
            grpc,
            web: self.monitors.clone().merge(pages).merge(heat),
            browsers: self.browsers.clone(),
        }
    }
}

/// The services of the port.
#[derive(Clone)]
pub(super) struct Port {
    door: Door,
    grpc: Guarded<Routes>,
    web: Router,
    browsers: Browsers,
}

type Answer = Pin<Box<dyn Future<Output = Result<Response<Counted>, Infallible>> + Send>>;

impl Service<Request<Body>> for Port {
    type Response = Response<Counted>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // The other one is a router too, which always is.
        self.grpc.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Answer {
        self.browsers.recognise(&mut request);
        let Some(visitor) = self.door.visitor(&mut request) else {
            return self.answer(request);
        };
        let mut port = self.clone();
        Box::pin(async move {
            match visitor.await {
                Ok(visitor) => {
                    if let Some(line) = request.extensions_mut().get_mut::<Line>() {
                        line.visitor = Some(Arc::new(visitor));
                    }
                    port.answer(request).await
                }
                Err(refused) if is_grpc(&request) => {
                    let refused = refused.into_http::<Body>();
                    Ok(refused.map(|body| Counted::grpc(body, None)))
                }
                Err(refused) => {
                    let refused = anneal_heat::refused(refused);
                    Ok(refused.map(|body| Counted::new(body, None)))
                }
            }
        })
    }
}

impl Port {
    fn answer(&mut self, mut request: Request<Body>) -> Answer {
        if is_grpc(&request) {
            // No client sends that, and every browser does: a page would be taken for whoever looks at it.
            if request.headers().contains_key(ORIGIN) {
                let refused = Status::permission_denied("a web page may not call this member");
                let refused = refused.into_http::<Body>();
                return Box::pin(ready(Ok(refused.map(|body| Counted::grpc(body, None)))));
            }
            return self.grpc.call(request);
        }
        let wants_pages = browser::wants_pages(&request);
        let path = request.uri().path();
        let is_open = web::OPEN.contains(&path);
        let is_measured = path == web::METRICS;
        let refuse = |refused: axum::response::Response| -> Answer {
            Box::pin(ready(Ok(refused.map(|body| Counted::new(body, None)))))
        };
        let call = match is_open {
            true => None,
            false => match self.door.let_web_in(&mut request) {
                Ok(call) => call,
                Err(why) => return refuse(anneal_heat::forbidden(&why)),
            },
        };
        if wants_pages {
            return refuse(browser::to_pages());
        }
        if is_measured && let Err(why) = self.door.check_viewer(&request) {
            return refuse(anneal_heat::refused(why));
        }
        let traced = (!is_open && !is_measured).then(|| TracedCall::http(&request, without_tokens));
        let answer = self.web.call(request.map(axum::body::Body::new));
        Box::pin(async move {
            let answer = match traced {
                Some(traced) => traced.answer(answer).await?,
                None => answer.await?,
            };
            Ok(answer.map(|body| Counted::new(body, call)))
        })
    }
}

fn is_grpc(request: &Request<Body>) -> bool {
    let content = request.headers().get(CONTENT_TYPE);
    content.is_some_and(|content| content.as_bytes().starts_with(GRPC))
}
