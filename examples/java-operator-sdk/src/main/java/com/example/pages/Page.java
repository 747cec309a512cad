package com.example.pages;

import io.fabric8.kubernetes.api.model.Namespaced;
import io.fabric8.kubernetes.client.CustomResource;
import io.fabric8.kubernetes.model.annotation.Group;
import io.fabric8.kubernetes.model.annotation.Version;

/** A text that the operator publishes in a ConfigMap of the same name. */
@Group("example.com")
@Version("v1")
public class Page extends CustomResource<Page.Spec, Page.Status> implements Namespaced {

  /** What the user asks for. */
  public record Spec(String text) {}

  /** Which generation of the Page is published. */
  public record Status(Long observedGeneration) {}
}
