//! The floor: what HTTP alone costs on this machine.
//!
//! A bare hyper server in a process and on a runtime like the broker's reads each body whole and
//! answers with the same bytes. It is loaded by the code that loads the broker, with bodies of the
//! same size, so that the ratio of the two rates says how much of what is physically possible the
//! broker reaches. Echoing 1 KiB rather than the broker's shorter answer costs the floor about 1 %.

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
use crate::publish::{hammer, load};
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
    let (tally, spent) = hammer(&load(args, authority, request), args.seconds, &probe).await?;
    server.stop().await?;
    let mut report = Report::new(args, &tally, &spent);
    report.nodes = 0;
    Ok(report)
}

/// Measures the floor for half of the time of a scenario, under its connections, bodies and pace:
/// once before it and once after, since machines that are shared change from one minute to the
/// next.
pub(crate) async fn half(args: &BenchArgs) -> Result<Report> {
    run(&args.half()).await
}

/// Adds the mean of the floor's two halves to the report of the scenario that ran between them: the
/// highest possible rate or, with `--rate`, the lowest possible latency.
pub(crate) fn put_beside(args: &BenchArgs, report: &mut Report, halves: &[Report; 2]) {
    if args.rate.is_some() {
        put_latency(report, halves);
    } else {
        put_rate(args, report, halves);
    }
}

fn put_latency(report: &mut Report, [before, after]: &[Report; 2]) {
    report.put_some("floor_p50_ms", mean(before.p50_ms, after.p50_ms));
    report.put_some("floor_p99_ms", mean(before.p99_ms, after.p99_ms));
}

fn put_rate(args: &BenchArgs, report: &mut Report, [before, after]: &[Report; 2]) {
    let floor = f64::midpoint(before.requests_per_second, after.requests_per_second);
    report.put("floor_requests_per_second", floor);
    let [before, after] = [before, after].map(|it| it.server_cpu_us_per_event);
    #[expect(clippy::cast_precision_loss, reason = "a batch is at most 1000")]
    let batch = args.batch() as f64;
    let cpu = mean(before, after).map(|cpu| cpu * batch);
    report.put_some("floor_cpu_us_per_request", cpu);
    if floor > 0.0 {
        report.put("ratio", report.requests_per_second / floor);
    }
}

/// Serves the echo until it is told to stop: the command [`FLOOR_SERVER`](crate::FLOOR_SERVER). The
/// caller runs it on the runtime of the broker, or the comparison would not be fair.
///
/// # Errors
/// When it cannot listen.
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
    // A connection that breaks is the client's to notice.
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
