import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.PreparedStatement;

/** A JDBC connection that prints its statements and their parameters. */
final class FakeTransaction implements InvocationHandler {
  static final Connection OPEN = new FakeTransaction(false).fake(Connection.class);
  static final Connection AUTO_COMMIT = new FakeTransaction(true).fake(Connection.class);

  private final boolean isAutoCommit;

  private FakeTransaction(boolean isAutoCommit) {
    this.isAutoCommit = isAutoCommit;
  }

  private <T> T fake(Class<T> type) {
    return type.cast(Proxy.newProxyInstance(FakeTransaction.class.getClassLoader(), new Class<?>[] {type}, this));
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) {
    if (method.getName().equals("prepareStatement")) {
      Adapter.print("statement", arguments[0]);
      return fake(PreparedStatement.class);
    } else if (method.getName().equals("getAutoCommit")) {
      return isAutoCommit;
    } else if (method.getName().startsWith("set") && arguments[1] != null) {
      Adapter.print("parameter", arguments[1] instanceof byte[] ? new String((byte[]) arguments[1], UTF_8) : arguments[1]);
    }
    return method.getName().equals("execute") ? Boolean.TRUE : null;
  }
}
