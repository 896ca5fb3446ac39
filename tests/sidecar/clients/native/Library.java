import com.fasterxml.jackson.annotation.JsonSetter;
import com.fasterxml.jackson.annotation.Nulls;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import org.openapitools.client.ApiClient;
import org.openapitools.client.api.DefaultApi;

/** The client with the HTTP client of the JDK, and Jackson. */
class Library {
    final DefaultApi api;
    private final ObjectMapper json;

    Library(String url, String token) {
        var client = new ApiClient();
        client.updateBaseUri(url);
        client.setRequestInterceptor(request -> request.header("Authorization", "Bearer " + token));
        json = client.getObjectMapper()
                .enable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .setDefaultSetterInfo(JsonSetter.Value.forValueNulls(Nulls.SKIP));
        api = new DefaultApi(client.setObjectMapper(json));
    }

    <T> T read(String text, Class<T> type) throws Exception {
        return json.readValue(text, type);
    }

    String write(Object value) throws Exception {
        return json.writeValueAsString(value);
    }
}
