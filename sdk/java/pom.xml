<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>hqueue</groupId>
  <artifactId>hqueue-sdk</artifactId>
  <version>0.2.0</version>
  <name>HQueue SDK for Java</name>
  <licenses>
    <license><name>Apache-2.0</name></license>
  </licenses>
  <properties>
    <maven.compiler.release>8</maven.compiler.release>
    <maven.compiler.testRelease>25</maven.compiler.testRelease>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- Scripts build elsewhere, so that they can run at the same time. -->
    <out>${project.basedir}/target</out>
  </properties>
  <dependencies>
    <!-- Applications inherit this version, and 2.x would ignore their bindings for 1.7. The SDK runs with both. -->
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>1.7.36</version></dependency>
    <!-- Shaded into the jar, and optional so that applications do not inherit it.
         It has the version of clients/java/mapreduce, which shades it into the same package and can be on the same class path. -->
    <dependency>
      <groupId>org.apache.thrift</groupId><artifactId>libthrift</artifactId><version>0.20.0</version><optional>true</optional>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <!-- Only TestBroker needs it. -->
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter-api</artifactId><version>6.1.3</version><scope>provided</scope></dependency>
    <dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter-engine</artifactId><version>6.1.3</version><scope>test</scope></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version><scope>test</scope></dependency>
    <dependency><groupId>org.postgresql</groupId><artifactId>postgresql</artifactId><version>42.7.15</version><scope>test</scope></dependency>
    <!-- Jackson 2, because the manual's examples must work on Java 8. The Spring Boot in src/test/spring brings Jackson 3. -->
    <dependency><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId><version>2.23.1</version><scope>test</scope></dependency>
  </dependencies>
  <build>
    <directory>${out}</directory>
    <plugins>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <compilerArgs><arg>-Xlint:all,-options,-try</arg></compilerArgs>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
        <configuration>
          <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC</argLine>
          <redirectTestOutputToFile>true</redirectTestOutputToFile>
          <!-- The tests mostly wait. They replace System.err and count threads, so classes run side by side only in separate JVMs. -->
          <forkCount>3</forkCount>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
        <configuration>
          <forceCreation>true</forceCreation>
          <archive><manifestEntries><Automatic-Module-Name>com.etao.hadoop.hbase.queue</Automatic-Module-Name></manifestEntries></archive>
        </configuration>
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
              <minimizeJar>true</minimizeJar>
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
</project>
