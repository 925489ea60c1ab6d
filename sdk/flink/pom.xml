<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>hqueue</groupId>
  <artifactId>hqueue-flink</artifactId>
  <version>0.2.0</version>
  <name>HQueue connector for Apache Flink</name>
  <licenses>
    <license><name>Apache-2.0</name></license>
  </licenses>
  <properties>
    <!-- A sink that is compiled against 2.x also runs on 1.20, but not the reverse. -->
    <flink.version>2.3.0</flink.version>
    <maven.compiler.release>11</maven.compiler.release>
    <maven.compiler.testRelease>25</maven.compiler.testRelease>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <out>${project.basedir}/target</out>
    <!-- The test script sets this to the packaged jar. -->
    <tested>${out}/classes</tested>
  </properties>
  <dependencyManagement>
    <dependencies>
      <!-- Flink's test suites would bring parts of an older JUnit. -->
      <dependency><groupId>org.junit</groupId><artifactId>junit-bom</artifactId><version>6.1.3</version><type>pom</type><scope>import</scope></dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <!-- The SDK's version. -->
    <dependency>
      <groupId>org.apache.thrift</groupId><artifactId>libthrift</artifactId><version>0.20.0</version><optional>true</optional>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-streaming-java</artifactId><version>${flink.version}</version><scope>provided</scope></dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-table-api-java-bridge</artifactId><version>${flink.version}</version><scope>provided</scope></dependency>
    <!-- Only the SDK's TestBroker needs it. -->
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><scope>provided</scope></dependency>
  </dependencies>
  <build>
    <directory>${out}</directory>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <proc>none</proc>
          <compilerArgs><arg>-Xlint:all,-options,-try</arg></compilerArgs>
        </configuration>
        <executions>
          <execution>
            <id>default-compile</id>
            <configuration>
              <!-- The jar contains the SDK of the same commit. -->
              <compileSourceRoots>
                <root>${project.basedir}/src/main/java</root>
                <root>${project.basedir}/../java/src/main/java</root>
              </compileSourceRoots>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
        <configuration>
          <argLine>-Xmx2g --enable-native-access=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=192m -XX:+UseSerialGC --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED</argLine>
          <classesDirectory>${tested}</classesDirectory>
          <redirectTestOutputToFile>true</redirectTestOutputToFile>
          <reportsDirectory>${out}/reports-${flink.version}</reportsDirectory>
          <tempDir>surefire-${flink.version}</tempDir>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
        <configuration><forceCreation>true</forceCreation></configuration>
      </plugin>
      <plugin>
        <artifactId>maven-shade-plugin</artifactId>
        <version>3.6.2</version>
        <executions>
          <execution>
            <phase>package</phase>
            <goals><goal>shade</goal></goals>
            <configuration>
              <createDependencyReducedPom>false</createDependencyReducedPom>
              <artifactSet><includes><include>org.apache.thrift:libthrift</include></includes></artifactSet>
              <relocations>
                <relocation><pattern>org.apache.thrift</pattern><shadedPattern>com.etao.hadoop.hbase.queue.shaded.thrift</shadedPattern></relocation>
              </relocations>
              <filters>
                <filter><artifact>org.apache.thrift:*</artifact><excludes><exclude>META-INF/MANIFEST.MF</exclude></excludes></filter>
              </filters>
              <!-- Thrift brings its own LICENSE.txt and NOTICE.txt. -->
              <transformers>
                <transformer implementation="org.apache.maven.plugins.shade.resource.IncludeResourceTransformer">
                  <resource>META-INF/LICENSE</resource>
                  <file>${project.basedir}/../../LICENSE</file>
                </transformer>
              </transformers>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
  <profiles>
    <!-- Building only the jar does not download a whole Flink. -->
    <profile>
      <id>tests</id>
      <activation><property><name>!maven.test.skip</name></property></activation>
      <dependencies>
        <dependency>
          <groupId>org.apache.flink</groupId><artifactId>flink-connector-test-utils</artifactId><version>${flink.version}</version><scope>test</scope>
          <exclusions>
            <exclusion><groupId>org.apache.flink</groupId><artifactId>flink-statebackend-rocksdb</artifactId></exclusion>
            <exclusion><groupId>org.apache.flink</groupId><artifactId>flink-statebackend-forst</artifactId></exclusion>
            <exclusion><groupId>org.testcontainers</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.apache.curator</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.junit.vintage</groupId><artifactId>*</artifactId></exclusion>
          </exclusions>
        </dependency>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-table-planner-loader</artifactId><version>${flink.version}</version><scope>test</scope></dependency>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-table-runtime</artifactId><version>${flink.version}</version><scope>test</scope></dependency>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-json</artifactId><version>${flink.version}</version><scope>test</scope></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>bench</id>
      <!-- The Kafka connector is released for this version. -->
      <properties><flink.version>2.2.1</flink.version></properties>
      <dependencies>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-clients</artifactId><version>${flink.version}</version></dependency>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-connector-base</artifactId><version>${flink.version}</version></dependency>
        <dependency><groupId>org.apache.flink</groupId><artifactId>flink-connector-kafka</artifactId><version>5.0.0-2.2</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
