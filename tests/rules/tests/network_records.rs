//! How much room the network records of a run take.

use domain::{
    AttemptDetails, ContactOrigin, ContactProtocol, ContactResult, NetworkContact, NetworkRecord, NewJob,
    Outcome, StoredNetworkRecord,
};
use state_machine::Progress;

use crate::support::{Cluster, job, run};

/// Each contact takes 32 bytes.
fn finished_with(contacts: usize) -> Progress {
    let contact = |number| NetworkContact {
        origin: ContactOrigin::Step(0),
        host: format!("{number:07}.test"),
        port: 443,
        protocol: ContactProtocol::Tcp,
        result: ContactResult::Allowed,
        count: 1,
    };
    let record = NetworkRecord { contacts: (0..contacts).map(contact).collect(), ..NetworkRecord::default() };
    let network = Some(Box::new(StoredNetworkRecord::pack(record, |_| [0; 32]))).into();
    let mut finished = Progress::finished(Outcome::Succeeded, "");
    if let Progress::Finished { details, .. } = &mut finished {
        **details = Some(AttemptDetails { network, ..AttemptDetails::default() }.into());
    }
    finished
}

#[test]
fn large_records_share_a_budget_and_small_ones_stay_whole() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, ["a", "b", "c", "d", "e"].map(NewJob::named).into())]);
    for (index, (reported, kept)) in
        (0..).zip([(1000, 1000), (1000, 1000), (1000, 240), (1000, 64), (50, 50)])
    {
        cluster.start(job(1, index));
        cluster.report(job(1, index), finished_with(reported));
        let (_, attempt) = cluster.state.attempts_of(job(1, index)).next().expect("an attempt");
        let record = attempt.network_record().expect("a record");
        assert_eq!((record.contacts().count(), record.gaps.is_empty()), (kept, kept == reported));
    }
}
