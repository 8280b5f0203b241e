//! The limits on HTTP connections, in total and for each address.

use std::net::IpAddr;
use std::sync::Arc;

use node::config;
use node::internals::connection_slots::{ConnectionCounts, PATIENCE, SEARCH_INTERVAL};

#[tokio::test(start_paused = true)]
async fn only_connections_that_wait_for_their_client_make_room() {
    let limits = config::Http { max_connections: 3, max_connections_per_address: 2, ..Default::default() };
    let counts = Arc::new(ConnectionCounts::new(&limits));
    let reserve = |host: u8| counts.try_reserve(IpAddr::from([10, 0, 0, host]));
    let [Some(slow), Some(answered), Some(other)] = [1, 1, 2].map(reserve) else { panic!("no room") };
    let _answer = answered.client.begin_answer();
    assert!(reserve(1).is_none() && reserve(3).is_none());

    tokio::time::advance(PATIENCE).await;
    let _new = reserve(1).expect("the slow one has made room");
    let evicted = || [&slow, &answered, &other].map(|slot| slot.client.evicted.is_cancelled());
    assert_eq!(evicted(), [true, false, false]);
    tokio::time::advance(SEARCH_INTERVAL).await;
    assert!(reserve(1).is_none() && !evicted()[2], "one address must not evict others by its own limit");
    tokio::time::advance(SEARCH_INTERVAL).await;
    assert!(reserve(3).is_some() && evicted()[2]);
}
