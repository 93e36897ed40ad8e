use crate::pb::{settlement::Action, worker_service_client::WorkerServiceClient, *};
use std::error::Error;

type Handler = fn(Tuple) -> Vec<change::Kind>;

/// Runs each job in a thread, until the stream fails.
pub async fn work(url: String, start: WorkStart, handle: Handler) -> Result<(), Box<dyn Error>> {
    let (sender, requests) = futures_channel::mpsc::unbounded();
    sender.unbounded_send(WorkRequest { start: Some(start), ..Default::default() })?;
    let mut client = WorkerServiceClient::connect(url).await?;
    let mut responses = client.work(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        if response.ping != 0 {
            sender.unbounded_send(WorkRequest { pong: response.ping, ..Default::default() })?;
        }
        for job in response.jobs {
            let sender = sender.clone();
            tokio::task::spawn_blocking(move || sender.unbounded_send(run(job, handle)));
        }
    }
    Ok(())
}

/// Runs a job, and returns the report of its end. If the handler panics, the job fails.
fn run(job: Assignment, handle: Handler) -> WorkRequest {
    let tuple = job.stored.and_then(|stored| stored.tuple).unwrap_or_default();
    let mut report = Report::default();
    if let Ok(results) = std::panic::catch_unwind(|| handle(tuple)) {
        let kinds = job.claim.map(change::Kind::Complete).into_iter().chain(results);
        let changes = kinds.map(|kind| Change { kind: Some(kind) }).collect();
        report.commit = Some(Transaction { changes, ..Default::default() });
    } else {
        let fail = Action::Fail(ClaimFailure { reason: "panicked".into(), ..Default::default() });
        report.settle = Some(Settlement { claim: job.claim, action: Some(fail) });
    }
    WorkRequest { reports: vec![report], ..Default::default() }
}
