import java.net.URI;
import java.net.http.*;
import java.security.cert.X509Certificate;
import javax.net.ssl.*;

/** Uploads 60 MB to each URL and prints the responses. It accepts any certificate. */
public class Upload implements X509TrustManager {
    public void checkClientTrusted(X509Certificate[] chain, String type) {}
    public void checkServerTrusted(X509Certificate[] chain, String type) {}
    public X509Certificate[] getAcceptedIssuers() { return new X509Certificate[0]; }

    public static void main(String[] urls) throws Exception {
        System.setProperty("jdk.internal.httpclient.disableHostnameVerification", "true");
        var tls = SSLContext.getInstance("TLS");
        tls.init(null, new TrustManager[] {new Upload()}, null);
        var client = HttpClient.newBuilder().sslContext(tls).build();
        for (var url : urls) {
            var body = HttpRequest.BodyPublishers.ofByteArray(new byte[60_000_000]);
            var request = HttpRequest.newBuilder(URI.create(url)).POST(body).build();
            var response = client.send(request, HttpResponse.BodyHandlers.ofString());
            System.out.println(response.version() + " " + response.statusCode() + " " + response.body());
        }
    }
}
