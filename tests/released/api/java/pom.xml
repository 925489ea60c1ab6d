<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>hqueue</groupId>
  <artifactId>api-check</artifactId>
  <version>0</version>
  <dependencies>
    <dependency><groupId>com.github.siom79.japicmp</groupId><artifactId>japicmp</artifactId><version>1.1.0</version></dependency>
  </dependencies>
</project>
