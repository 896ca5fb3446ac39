import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Map;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.Problem;

/** Each line of stdin has the name of a method and its arguments. They pass through the generated types, and so does the printed result. */
public class Main {
    public static void main(String[] arguments) throws Exception {
        var library = new Library(arguments[0], arguments[1]);
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = lines.readLine()) != null; ) {
            String[] parts = line.split(" ", 2);
            try {
                out.println(library.write(call(library, parts[0], parts[1])));
            } catch (Exception failure) {
                out.println(library.write(Map.of("failure", failure.toString())));
            }
        }
        // The threads of OkHttp would wait for further calls.
        System.exit(0);
    }

    static Object call(Library library, String name, String arguments) throws Exception {
        Method method = Arrays.stream(DefaultApi.class.getMethods())
                .filter(it -> it.getName().equalsIgnoreCase(name) && it.getParameterCount() == 1)
                .findAny()
                .orElseThrow();
        try {
            return method.invoke(library.api, library.read(arguments, method.getParameterTypes()[0]));
        } catch (InvocationTargetException thrown) {
            if (thrown.getCause() instanceof ApiException refusal && refusal.getCode() >= 400) {
                Problem problem = library.read(refusal.getResponseBody(), Problem.class);
                return Map.of("problem", problem.getType().getValue(), "detail", problem.getDetail());
            }
            throw (Exception) thrown.getCause();
        }
    }
}
