<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>hqueue</groupId>
  <artifactId>hqueue-java-client</artifactId>
  <version>1</version>
  <dependencies>
    <!-- 0.21 and newer do not compile with the code of Debian's compiler 0.17. -->
    <dependency><groupId>org.apache.thrift</groupId><artifactId>libthrift</artifactId><version>0.20.0</version></dependency>
    <!-- For the @Generated of the generated code. -->
    <dependency><groupId>javax.annotation</groupId><artifactId>javax.annotation-api</artifactId><version>1.3.2</version></dependency>
    <!-- So that the library can log. It would bring an older API, which does not find this logger. -->
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>2.0.20</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>2.0.20</version></dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
