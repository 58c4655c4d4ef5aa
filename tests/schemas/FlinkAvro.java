import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecordBuilder;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;

/** Flink's format for Avro. `write` stores a record in a file, and `read` checks those of all clients. */
public final class FlinkAvro {
    private FlinkAvro() {
    }

    /** Runs the step that the argument names. */
    public static void main(String[] args) throws IOException {
        String url = System.getenv("URL");
        String token = System.getenv("TOKEN");
        Map<String, String> login = token.isEmpty()
                ? Map.of()
                : Map.of("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info", "app:" + token);
        var schema = new Schema.Parser().parse(Files.readString(Path.of(System.getenv("SOURCES"), "order.avsc")));
        var order = new GenericRecordBuilder(schema).set("id", "\u00fc").build();
        if (args[0].equals("write")) {
            var serializer = ConfluentRegistryAvroSerializationSchema.forGeneric("avro-value", schema, url, login);
            Files.write(Path.of("flink.avro"), serializer.serialize(order));
            return;
        }
        var deserializer = ConfluentRegistryAvroDeserializationSchema.forGeneric(schema, url, login);
        try (var files = Files.newDirectoryStream(Path.of("."), "*.avro")) {
            for (Path file : files) {
                var value = deserializer.deserialize(Files.readAllBytes(file));
                if (!value.equals(order)) {
                    throw new AssertionError(file + " has " + value);
                }
            }
        }
    }
}
