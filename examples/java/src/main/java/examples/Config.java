package examples;

import static examples.Cluster.bytes;
import static examples.Cluster.retry;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.common.exception.CompactedException;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchEvent;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** Keeps a local copy of the keys under config/, and prints it after every change. */
public final class Config {
  private static final ByteSequence PREFIX = bytes("config/");

  // ANCHOR: config
  private final Map<String, String> values = new TreeMap<>();
  private long revision;

  static void main() throws Exception {
    try (Client client = Cluster.builder().build()) {
      Config config = new Config();
      config.load(client);
      while (true) {
        Throwable error = config.follow(client);
        if (error instanceof CompactedException) {
          System.out.println("history was compacted; reloading");
          config.load(client);
        } else if (Cluster.isTransient(error)) {
          // Keep using the last known values during an outage.
          Thread.sleep(500);
        } else {
          throw new ExecutionException(error);
        }
      }
    }
  }

  private synchronized void load(Client client) throws Exception {
    GetOption prefix = GetOption.builder().isPrefix(true).build();
    GetResponse response = retry(() -> client.getKVClient().get(PREFIX, prefix));
    // Start from an empty map, so that keys that were deleted in the meantime disappear.
    values.clear();
    response.getKvs().forEach(kv -> values.put(kv.getKey().toString(), kv.getValue().toString()));
    revision = response.getHeader().getRevision();
    print();
  }

  /**
   * Applies changes until the watch fails, and returns the error. jetcd can resume a watch itself,
   * but skips changes if the connection breaks again before the watch has caught up. We therefore
   * close the watch after any error, and start a new one after the last revision that we applied.
   */
  private Throwable follow(Client client) throws Exception {
    WatchOption options =
        WatchOption.builder()
            .isPrefix(true)
            .withRevision(nextRevision())
            // End the watch if its member is partitioned from the others.
            .withRequireLeader(true)
            .build();
    CompletableFuture<Throwable> failure = new CompletableFuture<>();
    Watch.Listener listener =
        Watch.listener(
            response -> {
              if (!failure.isDone()) {
                apply(response);
              }
            },
            failure::complete);
    try (Watch.Watcher watcher = client.getWatchClient().watch(PREFIX, options, listener)) {
      return failure.get();
    }
  }

  private synchronized void apply(WatchResponse response) {
    for (WatchEvent event : response.getEvents()) {
      KeyValue kv = event.getKeyValue();
      if (event.getEventType() == WatchEvent.EventType.DELETE) {
        values.remove(kv.getKey().toString());
      } else {
        values.put(kv.getKey().toString(), kv.getValue().toString());
      }
      revision = kv.getModRevision();
      print();
    }
  }

  private synchronized long nextRevision() {
    return revision + 1;
  }
  // ANCHOR_END: config

  private void print() {
    StringBuilder line = new StringBuilder("revision " + revision + ":");
    values.forEach((key, value) -> line.append(" " + key + "=" + value));
    System.out.println(line);
  }
}
