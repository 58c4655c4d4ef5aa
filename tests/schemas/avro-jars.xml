<!-- The libraries of AvroVerdicts.java. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>dev.thalweg</groupId>
  <artifactId>avro-jars</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.avro</groupId>
      <artifactId>avro</artifactId>
      <version>1.12.2</version>
    </dependency>
  </dependencies>
</project>
