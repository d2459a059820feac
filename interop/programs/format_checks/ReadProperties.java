import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.Properties;
import java.util.StringJoiner;
import java.util.stream.Collectors;

/** Reads files as ZooKeeper reads zoo.cfg, and prints a line for each: "rejected", or its settings in order. */
public final class ReadProperties {
    private ReadProperties() {
    }

    public static void main(String[] paths) throws IOException {
        for (String path : paths) {
            StringJoiner settings = new StringJoiner(" ");
            Properties properties = new Properties() {
                @Override
                public Object put(Object key, Object value) {
                    settings.add(trimmedHex(key) + "=" + trimmedHex(value));
                    return super.put(key, value);
                }
            };
            try (InputStream input = Files.newInputStream(Path.of(path))) {
                properties.load(input);
                System.out.println(settings);
            } catch (IllegalArgumentException malformed) {
                System.out.println("rejected");
            }
        }
    }

    /** Trims like QuorumPeerConfig. The result is in UTF-16, so that a lone surrogate survives. */
    private static String trimmedHex(Object text) {
        return text.toString().trim().chars()
            .mapToObj(unit -> HexFormat.of().toHexDigits((char) unit))
            .collect(Collectors.joining());
    }
}
