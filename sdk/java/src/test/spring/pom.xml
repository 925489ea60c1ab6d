<!-- The libraries of Shop.java, which SpringBootTest compiles. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>hqueue</groupId>
  <artifactId>spring-test</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-webmvc</artifactId><version>4.2.1</version></dependency>
  </dependencies>
  <build>
    <directory>${out}</directory>
  </build>
</project>
