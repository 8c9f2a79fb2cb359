import java.io.File;
import java.util.jar.JarFile;

/**
 * Loads the classes of RocketMQ and of its main libraries, so that a class data sharing archive that
 * is written when the JVM exits has them. It starts nothing.
 */
public class Archive {
    private static final String USED = "(rocketmq|fastjson|netty-(buffer|codec|common|handler|transport)|grpc|protobuf|guava|opentelemetry|commons-(cli|lang3)).*";

    public static void main(String[] ignored) throws Exception {
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (new File(path).getName().matches(USED)) {
                try (JarFile jar = new JarFile(path)) {
                    jar.stream().map(entry -> entry.getName()).filter(name -> name.endsWith(".class")).forEach(Archive::load);
                }
            }
        }
    }

    private static void load(String file) {
        try {
            Class.forName(file.replace(".class", "").replace('/', '.'), false, ClassLoader.getSystemClassLoader());
        } catch (ClassNotFoundException | LinkageError e) {
            // The class needs an optional dependency, so RocketMQ cannot use it either.
        }
    }
}
