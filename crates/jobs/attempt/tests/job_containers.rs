//! Reading a job's container and services.

use attempt::internals::input_errors::InputsError;
use attempt::internals::job_containers::{JobContainers, VolumeOwner};
use attempt::internals::size::JobSize;
use attempt::internals::workspace::Workspace;
use domain::{Container, RepoId, Resources, Service, VolumeScope, VolumeSet};

const JOB: Resources = Resources { cpu_millis: 500, memory_mib: 100 };

fn service(name: &str, image: &str, options: &str) -> Service {
    let container =
        Container { image: image.to_owned(), options: options.to_owned(), ..Container::default() };
    Service { name: name.to_owned(), container }
}

#[test]
fn a_job_and_its_services_are_read_whole_or_refused_by_name() -> Result<(), InputsError> {
    const SIZE: JobSize = JobSize {
        limits: JOB,
        reserved_cpu_millis: 1000,
        is_unsized: false,
        idle_memory_mib: 0,
        memory_option: None,
    };
    let workspace = Workspace { system: Default::default(), path: "/w".to_owned(), github_folder: None };
    let own = Container {
        volumes: vec!["data:/data".to_owned()],
        credentials: ("me".to_owned(), "secret".to_owned()),
        ..Container::default()
    };
    let services = [service("db", "postgres", "--memory 30m"), service("none", "", "--privileged")];
    let job = domain::JobId { run: domain::RunId(1), index: 0 };
    let attempt = domain::AttemptId { job, number: 1 };
    let set = VolumeSet { scope: VolumeScope::Branches, generation: 0 };
    let owner = VolumeOwner { repo: RepoId(1), attempt, set, is_fresh: false };
    let found = JobContainers::new(&own, &services, SIZE, &workspace, Some(owner), false)?;
    assert!(found.has_services() && found.services.len() == 1, "one without an image is none");
    assert_eq!(found.resources.memory_mib, 100, "a service takes only what it uses");
    assert_eq!((found.extras.volumes.len(), found.credentials.is_some()), (1, true));
    let sharing =
        [Service { name: "db".to_owned(), container: Container { image: "x".to_owned(), ..own.clone() } }];
    let names = |owner| {
        let found = JobContainers::new(&own, &sharing, SIZE, &workspace, Some(owner), false).expect("valid");
        [&found.extras, &found.services[0].extras].map(|one| one.volumes[0].name.clone().expect("a name").1)
    };
    assert_eq!(names(owner), ["data", "data"]);
    let of_attempt = format!("troupe.job.{job}.1-data");
    for owner in [VolumeOwner { is_fresh: true, ..owner }, VolumeOwner { set: VolumeSet::OF_JOB, ..owner }] {
        assert_eq!(names(owner), [of_attempt.as_str(); 2]);
    }
    let bad = |service: Service| {
        JobContainers::new(&Container::default(), &[service], SIZE, &workspace, None, false)
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    };
    let of_ports = Container { image: "x".to_owned(), ports: vec!["x".to_owned()], ..Container::default() };
    for (service, words) in [
        (service("db", "x", "--privileged"), "services.db: "),
        (service("db", "x", "--memory 101m"), "services.db: "),
        (service("a b", "x", ""), "services.a b: "),
        (Service { name: "web".to_owned(), container: of_ports }, "services.web: "),
    ] {
        let why = bad(service);
        assert!(why.starts_with(words), "{why}");
    }
    let with_ports = |name: &str, ports: &[&str]| {
        let mut service = service(name, "x", "");
        service.container.ports = ports.iter().map(|port| (*port).to_owned()).collect();
        service
    };
    let two = [with_ports("a", &["5432", "8080:80"]), with_ports("b", &["5432:5432", "8080:80", "53/udp"])];
    let found = JobContainers::new(&Container::default(), &two, SIZE, &workspace, None, false)?;
    let at =
        |n: usize| found.services[n].ports.iter().map(|(port, at)| (port.container, *at)).collect::<Vec<_>>();
    assert_eq!((at(0), at(1)), (vec![(5432, 5433), (80, 8080)], vec![(5432, 5432), (80, 80), (53, 53)]));
    let mounting = |volumes: &[&str]| {
        let mut service = service("db", "x", "");
        service.container.volumes = volumes.iter().map(|volume| (*volume).to_owned()).collect();
        service
    };
    assert_eq!(bad(mounting(&["/w/a:/a", "/w/b/./c:/b:ro", "/w/b/c/d:/d"])), "");
    assert!(bad(mounting(&["/w/a:/a", "/w/a/b:/b"])).contains("another folder that a service can change"));
    assert!(bad(mounting(&["/w/../etc:/a"])).contains("directories of the host cannot be mounted"));
    assert!(bad(mounting(&["/w/a:/troupe"])).contains("nothing can be mounted there"));
    let part = JobContainers::new(&mounting(&["/w/a:/a"]).container, &[], SIZE, &workspace, None, false);
    assert!(part.is_err_and(|error| error.to_string().contains("only services")));
    let own = Container { options: "--pid host".to_owned(), ..Container::default() };
    assert!(
        JobContainers::new(&own, &[], SIZE, &workspace, None, false)
            .is_err_and(|error| error.to_string().starts_with("container: "))
    );
    Ok(())
}
