//! The `floor` scenario: the cost of HTTP alone on this machine.
//!
//! A bare hyper server echoes each request body. It runs in its own process on the broker's
//! runtime, and gets the same load as the broker, so the ratio of the two rates shows how close the
//! broker comes to the machine's limit. Echoing 1 KiB instead of the broker's shorter response
//! costs the floor about 1 %.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request as HttpRequest, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};

use millrace_cli::process::Process;

use crate::args::BenchArgs;
use crate::probe::Probe;
use crate::publish::measure_request;
use crate::report::{Report, mean};
use crate::request::Request;

/// The command with which this program starts itself as the floor server.
pub const FLOOR_SERVER: &str = "bench-floor-server";

/// Measures the floor alone.
pub(crate) async fn run(args: &BenchArgs) -> Result<Report> {
    let server = Process::start(&[FLOOR_SERVER.as_ref()]).await?;
    let url = server.url().to_owned();
    let authority = url.trim_start_matches("http://").to_owned();
    let request = Request::publish(&authority, "/", args.events(args.batch()));
    let probe = Probe::Process(server.id()?);
    let mut report = measure_request(args, authority, request, &probe).await?;
    server.stop().await?;
    report.nodes = 0;
    Ok(report)
}

/// Measures the floor for half of a scenario's duration. It is called before and after the
/// scenario, because the speed of a shared machine varies from minute to minute.
pub(crate) async fn half(args: &BenchArgs) -> Result<Report> {
    run(&args.half()).await
}

/// Adds the mean of the two floor runs to `report`: the highest possible rate or, with `--rate`,
/// the lowest possible latency.
pub(crate) fn add_comparison(
    args: &BenchArgs,
    report: &mut Report,
    before: &Report,
    after: &Report,
) {
    if args.rate.is_some() {
        report.add_if_some("floor_p50_ms", mean(before.p50_ms, after.p50_ms));
        report.add_if_some("floor_p99_ms", mean(before.p99_ms, after.p99_ms));
        return;
    }

    let floor = f64::midpoint(before.requests_per_second, after.requests_per_second);
    report.add("floor_requests_per_second", floor);
    let [before, after] = [before, after].map(|run| run.server_cpu_us_per_event);
    #[expect(clippy::cast_precision_loss, reason = "a batch is at most 1000")]
    let batch = args.batch() as f64;
    let cpu = mean(before, after).map(|cpu| cpu * batch);
    report.add_if_some("floor_cpu_us_per_request", cpu);
    if floor > 0.0 {
        report.add("ratio", report.requests_per_second / floor);
    }
}

/// Runs the echo server until SIGTERM, for the command [`FLOOR_SERVER`](crate::FLOOR_SERVER). The
/// caller must use the broker's runtime, or the comparison would be unfair.
///
/// # Errors
/// Fails if it cannot listen on a local port.
pub async fn serve() -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .context("cannot listen on a free port")?;
    println!("listening on http://{}", listener.local_addr()?);
    let mut stop = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::select! {
        result = accept(listener) => result,
        _ = stop.recv() => Ok(()),
    }
}

async fn accept(listener: TcpListener) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(serve_connection(stream));
    }
}

async fn serve_connection(stream: TcpStream) {
    let mut server = hyper::server::conn::http1::Builder::new();
    server.timer(TokioTimer::new());
    // The client reports broken connections.
    let _ = server
        .serve_connection(TokioIo::new(stream), service_fn(echo))
        .await;
}

async fn echo(request: HttpRequest<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    match request.into_body().collect().await {
        Ok(body) => Ok(Response::new(Full::new(body.to_bytes()))),
        Err(_) => {
            let mut refusal = Response::new(Full::default());
            *refusal.status_mut() = StatusCode::BAD_REQUEST;
            Ok(refusal)
        }
    }
}
