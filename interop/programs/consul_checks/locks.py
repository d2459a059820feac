"""Partitions or pauses a host that runs a job under `consul lock`, while another host waits for the lock.

Each host runs the same job against a real Consul at the same time, so that a single fault shows how quickly each system
releases the lock.
"""

import signal
import time

from harness import Process, check, step, wait_for

from .machines import BRIDGE, WITH_MEMBER, Host
from .real import RealAgent, start_real_server
from .servers import Servers, call
from .tools import Consul


class Job:
    """A `consul lock` command with default settings, whose job repeatedly appends the current time to a file."""

    def __init__(self, consul: Consul, key: str, name: str) -> None:
        self.file = consul.lab.directory / f"{name}.times"
        self.file.touch()
        job = f"while date +%s.%N >> {self.file}; do sleep 0.2; done"
        self.process = consul.start(name, f"lock -verbose {key}", job)

    def times(self) -> list[float]:
        return [float(line) for line in self.file.read_text().splitlines()]


class Contest:
    """One job that holds a lock and one that waits for it. `address` is an agent that is not affected by any fault."""

    def __init__(self, name: str, address: str, holder: Consul, waiter: Consul) -> None:
        self.address, self.key = address, f"locks/{name}"
        self.holder = Job(holder, self.key, f"{name}-holder")
        wait_for("the first job", self.holder.times)
        self.session = self.current_session()
        known = self.sessions()
        self.waiter = Job(waiter, self.key, f"{name}-waiter")
        wait_for("the second session", lambda: self.sessions() - known)
        self.lost_at: float | None = None

    def sessions(self) -> set[str]:
        return {it["ID"] for it in call(self.address, "GET", "session/list")}

    def current_session(self) -> str | None:
        return call(self.address, "GET", f"kv/{self.key}/.lock")[0].get("Session")

    def has_new_holder(self) -> bool:
        if not self.lost_at and self.current_session() != self.session:
            self.lost_at = time.time()
        return bool(self.lost_at and self.waiter.times())

    def delays(self, since: float) -> tuple[float, float]:
        """Returns the seconds from `since` until the session ended, and until the next job started."""
        return (self.lost_at or since) - since, self.waiter.times()[0] - since


class Site:
    """A host that runs both our agent and a Consul agent."""

    def __init__(self, servers: Servers, real_server: RealAgent, number: int) -> None:
        self.host = host = Host(servers, number)
        self.real = RealAgent(host.lab, host.name, host.address, host.enter, retry_join=[real_server.gossip])
        self.real_consul = Consul(host.lab, self.real.address, host.enter)


def signal_all(number: signal.Signals, *processes: Process) -> None:
    for process in processes:
        process.signal(number)


def wait_for_new_holders(ours: Contest, theirs: Contest) -> None:
    """Waits until both locks have a new holder after a fault, and checks that ours was not released sooner."""
    began = time.time()
    wait_for("the locks to be released", lambda: all([ours.has_new_holder(), theirs.has_new_holder()]))
    for name, contest in {"ours": ours, "Consul": theirs}.items():
        print("        {}: session ended after {:.0f} s, next job after {:.0f} s".format(name, *contest.delays(began)))
    check(all(our >= their for our, their in zip(ours.delays(began), theirs.delays(began))), "our lock was released sooner than Consul's")


def wait_for_loss(contest: Contest) -> None:
    wait_for("the old holder to stop", lambda: not contest.holder.process.is_running())
    check("Lock lost" in contest.holder.process.output(), f"the old holder printed:\n{contest.holder.process.output()}")
    check(contest.waiter.process.is_running(), f"the new holder exited:\n{contest.waiter.process.output()}")


def pause(servers: Servers, host: Host, contest: Contest) -> None:
    status = lambda: servers.get(f"health/node/{host.name}")[0]["Status"]
    signal_all(signal.SIGSTOP, host.agent.process, contest.holder.process)
    wait_for("serfHealth to fail", lambda: status() == "critical")
    signal_all(signal.SIGCONT, host.agent.process, contest.holder.process)
    wait_for("serfHealth to pass", lambda: status() == "passing")
    check(contest.current_session() == contest.session and contest.holder.process.is_running(), "the lock was lost")


def freeze(site: Site, ours: Contest, theirs: Contest) -> None:
    """No lock can stop a paused job from running briefly after it resumes, so this only checks that the job exits."""
    processes = site.host.agent.process, site.real.process, ours.holder.process, theirs.holder.process
    signal_all(signal.SIGSTOP, *processes)
    wait_for_new_holders(ours, theirs)
    session, thawed = ours.current_session(), time.time()
    signal_all(signal.SIGCONT, *processes)
    wait_for_loss(ours)
    print(f"        the old job ran for {max(0, ours.holder.times()[-1] - thawed):.1f} s after the thaw")
    check(ours.current_session() == session, "the old holder disturbed the new one")


def cut_off(site: Site, ours: Contest, theirs: Contest) -> None:
    site.host.cut_off()
    began = time.time()
    wait_for_new_holders(ours, theirs)
    wait_for_loss(ours)
    wait_for("Consul's old holder to stop", lambda: not theirs.holder.process.is_running())
    for name, contest in {"ours": ours, "Consul": theirs}.items():
        print(f"        {name}: old job stopped after {contest.holder.times()[-1] - began:.0f} s")
    gap = ours.waiter.times()[0] - ours.holder.times()[-1]
    check(gap > 0, f"both jobs have run for {-gap:.1f} s")


def test(servers: Servers) -> None:
    real = start_real_server(servers.lab, BRIDGE[0])
    waiter, frozen, isolated, with_member = (Site(servers, real, number) for number in (1, 2, 3, WITH_MEMBER))

    def contests(name: str, holder: Site) -> tuple[Contest, Contest]:
        ours = Contest(name, servers.address, holder.host.consul, waiter.host.consul)
        return ours, Contest(f"real-{name}", real.address, holder.real_consul, waiter.real_consul)

    with step("consul lock, host frozen until serfHealth fails: the job keeps its lock"):
        ours, theirs = contests("frozen", frozen)
        pause(servers, frozen.host, ours)
    with step("consul lock, host paused: the lock is released no sooner than in Consul; the old job exits on resume"):
        freeze(frozen, ours, theirs)
    with step("consul lock, host cut off: the lock is released no sooner than in Consul, after the old job has ended"):
        cut_off(isolated, *contests("cut-off", isolated))
    with step("consul lock, host cut off along with a member that its agent can still reach: same result"):
        cut_off(with_member, *contests("minority", with_member))
