package main

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// PageReconciler publishes Pages.
type PageReconciler struct {
	client.Client
}

// Reconcile writes a Page's ConfigMap and then its status. Each step can safely be repeated.
func (r *PageReconciler) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	page := &Page{}
	if err := r.Get(ctx, request.NamespacedName, page); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	// The garbage collector is deleting the ConfigMap, which must not come back.
	if !page.DeletionTimestamp.IsZero() {
		return reconcile.Result{}, nil
	}
	log.FromContext(ctx).Info("Reconciling")

	published := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: page.Namespace, Name: page.Name}}
	_, err := controllerutil.CreateOrUpdate(ctx, r.Client, published, func() error {
		published.Data = map[string]string{"index.html": page.Spec.Text}
		return controllerutil.SetControllerReference(page, published, r.Scheme())
	})
	if err != nil || page.Status.ObservedGeneration == page.Generation {
		return reconcile.Result{}, err
	}
	page.Status.ObservedGeneration = page.Generation
	return reconcile.Result{}, r.Status().Update(ctx, page)
}
