//! Turns each job ["sleep", id, milliseconds] into ["slept", id], 8 at a time.
use pb::*;
use std::time::Duration;

mod worker;
pub mod pb {
    tonic::include_proto!("tuplet.v1");
}

fn text(value: &str) -> Value {
    Value { kind: Some(value::Kind::StringValue(value.into())) }
}

fn sleep(job: Tuple) -> Vec<change::Kind> {
    if let Some(value::Kind::IntValue(ms @ 0..)) = job.fields[2].kind {
        std::thread::sleep(Duration::from_millis(ms as u64));
    }
    let tuple = Some(Tuple { fields: vec![text("slept"), job.fields[1].clone()] });
    vec![change::Kind::Write(NewTuple { tuple, ..Default::default() })]
}

#[tokio::main]
async fn main() {
    let url = format!("http://{}", std::env::args().nth(1).expect("usage: worker HOST:PORT"));
    let tag = Matcher { kind: Some(matcher::Kind::Actual(text("sleep"))) };
    let any_int = Matcher { kind: Some(matcher::Kind::Formal(Kind::Int.into())) };
    let jobs = Pattern { matchers: vec![tag, any_int.clone(), any_int], ..Default::default() };
    let template = Some(Template { alternatives: vec![jobs], ..Default::default() });
    let space = "default".into();
    let start = WorkStart { space, template, concurrency: 8, ..Default::default() };
    while let Err(error) = worker::work(url.clone(), start.clone(), sleep).await {
        eprintln!("{error}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
