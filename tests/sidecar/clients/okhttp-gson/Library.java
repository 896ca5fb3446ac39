import org.openapitools.client.ApiClient;
import org.openapitools.client.JSON;
import org.openapitools.client.api.DefaultApi;

/** The client that the generator makes by default. */
class Library {
    final DefaultApi api;

    Library(String url, String token) {
        var client = new ApiClient().setBasePath(url);
        client.setBearerToken(token);
        // Gson would send `{}` for `{"ok": null}`.
        JSON.setGson(JSON.getGson().newBuilder().serializeNulls().create());
        api = new DefaultApi(client);
    }

    <T> T read(String text, Class<T> type) {
        return JSON.getGson().fromJson(text, type);
    }

    String write(Object value) {
        return JSON.serialize(value);
    }
}
