//! Tests the firewall rules between network namespaces that are made here and lead nowhere else.

use std::process::{Child, Command, Stdio};

use super::*;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[test]
fn allow_rules_come_before_reject_rules() {
    let allowed: Vec<Reachable> =
        [":5000", "169.254.1.2:80", "fd00::1"].iter().filter_map(|text| text.parse().ok()).collect();
    let v4 = rules_v4(&allowed);
    let at = |rule: &str| v4.find(rule).unwrap_or(usize::MAX);
    assert!(at("TROUPE-NODE -p tcp --dport 5000 -j ACCEPT") < at("TROUPE-NODE -j REJECT"), "{v4}");
    assert!(at("TROUPE-CLOSED -d 169.254.1.2 -p tcp --dport 80 -j RETURN") < at("169.254.0.0/16"), "{v4}");
    assert!(!v4.contains("fd00"), "{v4}");
    assert!(rules_v6(&allowed).contains("-d fd00::1 -j RETURN"));
}

/// Three network namespaces: a machine with a job's bridge, a job behind it, and a cloud server beyond it.
/// Dropping this removes them.
struct Places {
    names: [String; 3],
    listeners: Vec<Child>,
}

fn run(program: &str, args: &[&str]) -> Result {
    let done = Command::new(program).args(args).output()?;
    let output = String::from_utf8_lossy(&done.stderr).into_owned();
    if done.status.success() { Ok(()) } else { Err(format!("{program} {args:?}: {output}").into()) }
}

impl Drop for Places {
    fn drop(&mut self) {
        for listener in &mut self.listeners {
            drop(listener.kill());
            drop(listener.wait());
        }
        for name in &self.names {
            drop(run("ip", &["netns", "del", name]));
        }
    }
}

/// Addresses of the machine on the job's bridge, of a server beyond it, and of a metadata service. They exist
/// only in these namespaces.
const MACHINE_ADDRESS: &str = "172.30.77.1";
const SERVER: &str = "10.99.77.2";
const METADATA: &str = "169.254.77.77";
/// An address outside the job's network.
const FOREIGN: &str = "10.99.77.9";

impl Places {
    fn new() -> Result<Self> {
        let names = ["machine", "job", "cloud"].map(|name| format!("troupe-{}-{name}", std::process::id()));
        let [machine, job, cloud] = names.clone();
        let places = Self { names, listeners: Vec::new() };
        let ip = |args: &str| {
            let args = args.replace("MACHINE", &machine).replace("JOB", &job).replace("CLOUD", &cloud);
            run("ip", &args.split(' ').collect::<Vec<_>>())
        };
        for args in [
            "netns add MACHINE",
            "netns add JOB",
            "netns add CLOUD",
            "-n MACHINE link add trp-test type bridge",
            "-n MACHINE addr add 172.30.77.1/24 dev trp-test",
            "-n MACHINE link set trp-test up",
            "-n MACHINE link add to-job type veth peer name eth0 netns JOB",
            "-n MACHINE link set to-job master trp-test up",
            "-n JOB addr add 172.30.77.2/24 dev eth0",
            "-n JOB link set eth0 up",
            "-n JOB route add default via 172.30.77.1",
            "-n MACHINE link add to-cloud type veth peer name eth0 netns CLOUD",
            "-n MACHINE addr add 10.99.77.1/24 dev to-cloud",
            "-n MACHINE link set to-cloud up",
            "-n MACHINE route add 169.254.77.77 via 10.99.77.2 onlink dev to-cloud",
            "-n CLOUD addr add 10.99.77.2/24 dev eth0",
            "-n CLOUD addr add 169.254.77.77/32 dev eth0",
            "-n CLOUD link set eth0 up",
            "-n CLOUD route add default via 10.99.77.1",
        ] {
            ip(args)?;
        }
        places.within(0, "echo 1 > /proc/sys/net/ipv4/ip_forward")?;
        Ok(places)
    }

    /// Runs a script in one of the namespaces.
    fn within(&self, place: usize, script: &str) -> Result {
        run("ip", &["netns", "exec", &self.names[place], "bash", "-c", script])
    }

    /// Listens on a port in a namespace until the test ends.
    fn listen(&mut self, place: usize, port: u16) -> Result {
        let listen = format!(
            "$| = 1; my $s = IO::Socket::INET->new(LocalPort => {port}, Listen => 9) or die $!; print \"ready\\n\"; \
             while (my $c = $s->accept) {{ close $c }}"
        );
        let args = ["netns", "exec", &self.names[place], "perl", "-MIO::Socket::INET", "-e", &listen];
        let mut listener = Command::new("ip").args(args).stdout(Stdio::piped()).spawn()?;
        let mut ready = [0; 6];
        let output = listener.stdout.as_mut().map(|out| std::io::Read::read_exact(out, &mut ready));
        self.listeners.push(listener);
        output.transpose()?;
        Ok(())
    }

    /// Returns whether the server counts a packet that the job sends from [`FOREIGN`].
    fn passes_foreign_source(&self) -> Result<bool> {
        self.within(2, "iptables -Z INPUT")?;
        let socket = format!("Proto => q(udp), LocalAddr => q({FOREIGN}), PeerAddr => q({SERVER}:9)");
        self.within(
            1,
            &format!("perl -MIO::Socket::INET -e 'IO::Socket::INET->new({socket})->send(1) or die'"),
        )?;
        // This connection takes the same way after the packet.
        assert!(self.reaches(SERVER, 80));
        Ok(self.within(2, &format!("iptables -v -S INPUT | grep '{FOREIGN}.* -c 1 '")).is_ok())
    }

    fn reaches(&self, address: &str, port: u16) -> bool {
        self.within(1, &format!("exec 3<>/dev/tcp/{address}/{port}")).is_ok()
    }
}

#[test]
fn job_reaches_other_servers_but_not_its_node_or_metadata_services() -> Result {
    assert!(rustix::process::geteuid().is_root(), "this test needs root to create network namespaces");
    let mut places = Places::new()?;
    for (place, port) in [(0, 7070), (0, 5000), (2, 80)] {
        places.listen(place, port)?;
    }
    let all = |places: &Places| {
        [(MACHINE_ADDRESS, 7070), (MACHINE_ADDRESS, 5000), (METADATA, 80), (SERVER, 80)]
            .map(|(address, port)| places.reaches(address, port))
    };
    assert_eq!(all(&places), [true; 4], "without rules everything is open");
    places.within(0, &script(&[]))?;
    assert_eq!(all(&places), [false, false, false, true]);
    // Setting rules again replaces the earlier ones.
    let allowed = [":5000", "169.254.77.77:80"].map(|text| text.parse::<Reachable>());
    let allowed = allowed.into_iter().collect::<std::result::Result<Vec<_>, _>>()?;
    places.within(0, &script(&allowed))?;
    assert_eq!(all(&places), [false, true, true, true]);
    // The machine now drops what no rule accepts, as with ufw. It answers the job only for allowed ports.
    places.within(
        0,
        "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT; iptables -A INPUT -j REJECT",
    )?;
    assert_eq!(all(&places), [false, true, true, true]);

    places.within(2, &format!("iptables -A INPUT -s {FOREIGN}"))?;
    places.within(1, &format!("ip addr add {FOREIGN}/32 dev eth0"))?;
    for place in [0, 2] {
        places.within(place, "echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter")?;
    }
    assert!(places.passes_foreign_source()?, "without the rules for sources");
    places.within(0, &format!("test -z \"$({})\"", source_script()))?;
    assert!(!places.passes_foreign_source()?);
    assert_eq!(all(&places), [false, true, true, true]);
    Ok(())
}
