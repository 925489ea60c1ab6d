import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** Pays order 3 with the guide's JDBC example. */
public final class Pay {
  public static void main(String[] arguments) throws SQLException {
    try (Connection connection = DriverManager.getConnection(arguments[0])) {
      Payments.pay(connection, 3);
    }
  }
}
