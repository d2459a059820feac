// Runs the Curator recipes with two clients. See `Ensemble.run_client` in servers.py for the arguments.

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.nodes.GroupMember;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;

public class Recipes {
    static final int SESSION_TIMEOUT_MS = 10_000;
    static CuratorFramework one, two;

    public static void main(String[] arguments) throws Exception {
        one = connectToFirst(arguments[0]);
        two = connect(arguments[0]);
        readWriteLock();
        semaphore();
        leaderLatch();
        barrier();
        counters();
        queue();
        group();
        discovery();
        transaction();
        container();
        outliveLeader(Path.of(arguments[1]));
    }

    static CuratorFramework connect(String hosts) throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(hosts).namespace("curator")
                .sessionTimeoutMs(SESSION_TIMEOUT_MS).retryPolicy(new RetryNTimes(20, 500)).build();
        client.start();
        check(client.blockUntilConnected(60, SECONDS), "a connection");
        return client;
    }

    /** The client shuffles its host list, so reconnect until it picks the first host. */
    static CuratorFramework connectToFirst(String hosts) throws Exception {
        while (true) {
            var client = connect(hosts);
            if (client.getZookeeperClient().getZooKeeper().toString().contains(hosts.split(",")[0])) {
                return client;
            }
            client.close();
        }
    }

    static void check(boolean holds, String expected) {
        if (!holds) {
            throw new AssertionError("expected " + expected);
        }
    }

    static void waitFor(String expected, Callable<Boolean> probe) throws Exception {
        for (int attempt = 0; !probe.call(); attempt++) {
            check(attempt < 1200, expected);
            Thread.sleep(100);
        }
    }

    static void readWriteLock() throws Exception {
        var first = new InterProcessReadWriteLock(one, "/rw");
        var second = new InterProcessReadWriteLock(two, "/rw");
        check(first.readLock().acquire(30, SECONDS) && second.readLock().acquire(30, SECONDS), "two readers");
        second.readLock().release();
        check(!second.writeLock().acquire(200, MILLISECONDS), "no writer beside a reader");
        first.readLock().release();
        check(second.writeLock().acquire(30, SECONDS), "a writer");
    }

    static void semaphore() throws Exception {
        var first = new InterProcessSemaphoreV2(one, "/semaphore", 2);
        var second = new InterProcessSemaphoreV2(two, "/semaphore", 2);
        var leases = first.acquire(2, 30, SECONDS);
        check(second.acquire(200, MILLISECONDS) == null, "no third lease");
        first.returnAll(leases);
        check(second.acquire(30, SECONDS) != null, "a lease");
    }

    static void leaderLatch() throws Exception {
        try (var second = new LeaderLatch(two, "/latch", "two")) {
            try (var first = new LeaderLatch(one, "/latch", "one")) {
                first.start();
                check(first.await(30, SECONDS), "a leader");
                second.start();
                waitFor("two participants", () -> second.getParticipants().size() == 2);
                check(!second.hasLeadership(), "one leader");
            }
            check(second.await(30, SECONDS), "the next leader");
        }
    }

    static void barrier() throws Exception {
        var other = new FutureTask<>(() -> pass(new DistributedDoubleBarrier(two, "/barrier", 2)));
        new Thread(other).start();
        check(pass(new DistributedDoubleBarrier(one, "/barrier", 2)) && other.get(), "both to pass the barrier");
    }

    static boolean pass(DistributedDoubleBarrier barrier) throws Exception {
        return barrier.enter(30, SECONDS) && barrier.leave(30, SECONDS);
    }

    static void counters() throws Exception {
        for (long expected = 1; expected <= 10; expected++) {
            var counter = new DistributedAtomicLong(expected % 2 == 0 ? one : two, "/long", new RetryNTimes(50, 20));
            check(counter.increment().postValue() == expected, "the value " + expected);
        }
        try (var first = new SharedCount(one, "/count", 0); var second = new SharedCount(two, "/count", 0)) {
            first.start();
            second.start();
            first.setCount(7);
            waitFor("the shared count", () -> second.getCount() == 7);
        }
    }

    static void queue() throws Exception {
        for (byte item = 0; item < 10; item++) {
            new SimpleDistributedQueue(one, "/queue").offer(new byte[] {item});
        }
        for (byte item = 0; item < 10; item++) {
            check(new SimpleDistributedQueue(two, "/queue").poll(30, SECONDS)[0] == item, "item " + item);
        }
    }

    static void group() throws Exception {
        try (var first = new GroupMember(one, "/group", "one")) {
            first.start();
            try (var second = new GroupMember(two, "/group", "two")) {
                second.start();
                waitFor("a member to join", () -> first.getCurrentMembers().containsKey("two"));
            }
            waitFor("a member to leave", () -> !first.getCurrentMembers().containsKey("two"));
        }
    }

    static void discovery() throws Exception {
        var instance = ServiceInstance.<Void>builder().name("web").address("127.0.0.1").port(80).build();
        var builder = ServiceDiscoveryBuilder.builder(Void.class).basePath("/services");
        try (var seeker = builder.client(two).build()) {
            seeker.start();
            try (var provider = builder.client(one).thisInstance(instance).build()) {
                provider.start();
                waitFor("an instance", () -> seeker.queryForInstances("web").size() == 1);
            }
            waitFor("no instance", () -> seeker.queryForInstances("web").isEmpty());
        }
    }

    static void transaction() throws Exception {
        one.transaction().forOperations(
                one.transactionOp().create().forPath("/transaction"),
                one.transactionOp().setData().withVersion(0).forPath("/transaction", new byte[] {1}),
                one.transactionOp().check().withVersion(1).forPath("/transaction"));
        check(one.getData().forPath("/transaction")[0] == 1, "the transaction's data");
    }

    static void container() throws Exception {
        one.create().creatingParentContainersIfNeeded().forPath("/container/child");
        one.delete().forPath("/container/child");
    }

    static void outliveLeader(Path killed) throws Exception {
        long session = one.getZookeeperClient().getZooKeeper().getSessionId();
        var held = new InterProcessMutex(one, "/mutex");
        var wanted = new InterProcessMutex(two, "/mutex");
        check(held.acquire(30, SECONDS), "the mutex");
        try (var cache = CuratorCache.build(one, "/cached")) {
            cache.start();
            two.create().creatingParentsIfNeeded().forPath("/cached/before");
            waitFor("a cached znode", () -> cache.get("/cached/before").isPresent());
            System.out.println("kill the leader");
            waitFor("the leader to be killed", () -> Files.exists(killed));
            check(!wanted.acquire(SESSION_TIMEOUT_MS * 3 / 2, MILLISECONDS), "one holder of the mutex");
            check(one.getZookeeperClient().getZooKeeper().getSessionId() == session, "the same session");
            two.create().forPath("/cached/after");
            waitFor("a cached znode after the reconnect", () -> cache.get("/cached/after").isPresent());
        }
        held.release();
        check(wanted.acquire(30, SECONDS), "the mutex to pass on");
        waitFor("the deletion of the empty container", () -> one.checkExists().forPath("/container") == null);
    }
}
