package com.example.pages;

import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.ObjectMetaBuilder;
import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;
import io.javaoperatorsdk.operator.api.reconciler.UpdateControl;
import io.javaoperatorsdk.operator.api.reconciler.Workflow;
import io.javaoperatorsdk.operator.api.reconciler.dependent.Dependent;
import io.javaoperatorsdk.operator.processing.dependent.kubernetes.CRUDKubernetesDependentResource;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Publishes Pages. The SDK applies a Page's ConfigMap first, and then calls {@link #reconcile}. */
@Workflow(dependents = @Dependent(type = PageReconciler.Published.class))
public class PageReconciler implements Reconciler<Page> {
  private static final Logger LOG = LoggerFactory.getLogger(PageReconciler.class);

  @Override
  public UpdateControl<Page> reconcile(Page page, Context<Page> context) {
    LOG.info("Reconciling {}", page.getMetadata().getName());
    var status = new Page.Status(page.getMetadata().getGeneration());
    if (status.equals(page.getStatus())) {
      return UpdateControl.noUpdate();
    }
    // The SDK uses server-side apply, so the patch must hold only the fields that we own.
    var patch = new Page();
    patch.setMetadata(namedAfter(page).build());
    patch.setStatus(status);
    return UpdateControl.patchStatus(patch);
  }

  private static ObjectMetaBuilder namedAfter(Page page) {
    return new ObjectMetaBuilder()
        .withNamespace(page.getMetadata().getNamespace())
        .withName(page.getMetadata().getName());
  }

  /** A Page's ConfigMap. The SDK adds the owner reference, and repairs other clients' changes. */
  public static class Published extends CRUDKubernetesDependentResource<ConfigMap, Page> {
    @Override
    protected ConfigMap desired(Page page, Context<Page> context) {
      return new ConfigMapBuilder()
          .withMetadata(namedAfter(page).build())
          .addToData("index.html", page.getSpec().text())
          .build();
    }
  }
}
