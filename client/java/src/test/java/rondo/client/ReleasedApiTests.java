package rondo.client;

import static rondo.client.AllTests.expect;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;

/** Programs and jars that were compiled against version 0.3.0 must compile and link. */
final class ReleasedApiTests {
    private final Path released;

    ReleasedApiTests(Path clients) {
        released = clients.resolve("java/src/test/resources/api-0.3.0.txt");
    }

    public void eachReleasedDeclarationIsUnchanged() throws IOException, ClassNotFoundException {
        List<String> lines = Files.readAllLines(released);
        expect(true, lines.size() > 200);
        Set<String> current = Set.of();
        for (String line : lines) {
            if (!line.startsWith(" ")) {
                current = declarationsOf(Class.forName(line));
            } else if (!current.contains(line.strip())) {
                throw new AssertionError("missing: " + line.strip());
            }
        }
    }

    /** A new constant or subtype would break an exhaustive switch, and an abstract method each implementation. */
    public void typesThatProgramsCoverCompletelyHaveNotGrown() {
        expect(35, ErrorKind.values().length);
        expect(5, FeedEvent.class.getPermittedSubclasses().length);
        expect(true, Arrays.stream(ClientListener.class.getMethods()).allMatch(Method::isDefault));
    }

    /** The file has these lines for each public class of the release. */
    static Set<String> declarationsOf(Class<?> type) {
        Set<String> declarations = new TreeSet<>(List.of(type.toGenericString()));
        Arrays.stream(type.getConstructors()).map(Constructor::toGenericString).forEach(declarations::add);
        Arrays.stream(type.getFields()).map(Field::toGenericString).forEach(declarations::add);
        Arrays.stream(type.getDeclaredMethods()).filter(method -> Modifier.isPublic(method.getModifiers()))
                .map(Method::toGenericString).forEach(declarations::add);
        return declarations.stream().map(line -> line.replaceAll("\\b(java|rondo)(\\.[a-z]+)+\\.(?=[A-Z])", ""))
                .collect(Collectors.toCollection(TreeSet::new));
    }
}
