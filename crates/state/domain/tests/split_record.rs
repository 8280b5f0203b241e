//! Jobs and runs are encoded and hashed as flat records, although they share fields in memory.

use std::hash::{Hash, Hasher};

use domain::{Job, Run};

/// The expected JSON.
const JOB: &str = concat!(
    r#"{"key":"build","name":"Build","group":3,"form":"Job","may_fail":true,"concurrency":null,"state":{"Waiting":1},"priority":-2,"condition":"Always","lasting":true,"cancel_requested":true,"#,
    r#""attempts":1,"retry":{"attempts":3,"backoff_seconds":30,"lost":true,"failed":true,"timed_out":false,"is_explicit":false},"#,
    r#""spread":true,"environment":"live","losses":2,"failures":1,"node":4,"fence":5,"labels":["big","linux"],"#,
    r#""resources":{"cpu_millis":6,"memory_mib":7},"queued_at":8,"placed_at":9,"started_at":10,"#,
    r#""finished_at":11,"needs":[12,13],"requirements":null,"image":null,"#,
    r#""sizing":{"is_unsized":false,"has_idle_cpus":false,"has_fair_memory":false,"has_raised_memory":false},"closed_pools":null,"waits_since":0,"is_of_fork":false,"#,
    r#""needed_release":null,"ranks_from":0,"network":null,"needs_network_guard":false,"#,
    r#""effects":"None","has_empty_environment":false,"follows_effects":false,"is_refused":false,"mapping":null,"is_hidden":false}"#
);
const RUN: &str = concat!(
    r#"{"repo":1,"number":2,"delivery":3,"rerun_of":4,"rerun_by":"bob","name":"ci","title":"T","path":"ci.yml","event":{"kind":"Push","#,
    r#""git_ref":"refs/heads/main","commit":"c","before":"","sender":"ada","title":"t","payload":"","from_fork":false,"#,
    r#""base_ref":"","cause":null,"whole":[],"merge":null,"verified":null,"trial":null,"is_from_member":false,"ref_move":null,"warm_up":null,"is_by_job":false},"jobs":5,"declared":4,"concurrency":null,"#,
    r#""open_jobs":6,"created_at":7,"finished_at":8,"outcome":"Lost","cancel_requested":true,"error":"ci.yml:1:1: no","#,
    r#""counted":0,"is_like_github":false,"rollback":null,"is_cancel_forced":false}"#
);

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = siphasher::sip::SipHasher13::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[test]
fn encoding_and_hash_of_jobs_and_runs_are_unchanged() -> Result<(), serde_json::Error> {
    let job: Job = serde_json::from_str(JOB)?;
    let run: Run = serde_json::from_str(RUN)?;
    assert_eq!(serde_json::to_string(&job)?, JOB);
    assert_eq!(serde_json::to_string(&run)?, RUN);
    assert_eq!((hash(&job), hash(&run)), (0x1c6b_4fac_dff3_9640, 0xb2c6_5320_1fd3_7a46));
    Ok(())
}
