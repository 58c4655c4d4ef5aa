import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads a reader's and a writer's schema from each two lines, and prints whether they are compatible. */
public final class AvroVerdicts {
    private AvroVerdicts() {
    }

    /** Runs until the end of the input. */
    public static void main(String[] args) throws IOException {
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String reader = lines.readLine(); reader != null; reader = lines.readLine()) {
            String writer = lines.readLine();
            try {
                var result = SchemaCompatibility.checkReaderWriterCompatibility(parse(reader), parse(writer));
                System.out.println(result.getType());
            } catch (AvroRuntimeException | NullPointerException error) {
                // The parser throws the second one for a name that is not defined.
                System.out.println("invalid");
            }
        }
    }

    private static Schema parse(String text) {
        return new Schema.Parser().parse(text);
    }
}
