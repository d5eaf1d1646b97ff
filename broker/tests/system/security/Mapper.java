import java.io.FileInputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Usage: Mapper RULES CERTIFICATE...
 *
 * <p>For each line of the file RULES, prints the name that Kafka gives each certificate, or an empty line.
 */
public class Mapper {
    public static void main(String[] words) throws Exception {
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        var factory = CertificateFactory.getInstance("X.509");

        for (String rules : Files.readAllLines(Path.of(words[0]))) {
            var mapper = SslPrincipalMapper.fromRules(rules);
            for (int index = 1; index < words.length; index++) {
                var certificate = (X509Certificate) factory.generateCertificate(new FileInputStream(words[index]));
                try {
                    out.println(mapper.getName(certificate.getSubjectX500Principal().getName()));
                } catch (SslPrincipalMapper.NoMatchingRule none) {
                    out.println();
                }
            }
        }
    }
}
