package main

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Page is a text that the operator publishes in a ConfigMap of the same name.
type Page struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   PageSpec   `json:"spec"`
	Status PageStatus `json:"status,omitzero"`
}

// PageSpec is what the user asks for.
type PageSpec struct {
	Text string `json:"text"`
}

// PageStatus says which generation of the Page is published.
type PageStatus struct {
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
}

// PageList is the API server's answer to a list request.
type PageList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []Page `json:"items"`
}

// DeepCopyObject copies a Page. A larger project would generate this method with controller-gen.
func (page *Page) DeepCopyObject() runtime.Object {
	copied := *page
	page.ObjectMeta.DeepCopyInto(&copied.ObjectMeta)
	return &copied
}

// DeepCopyObject copies a PageList.
func (list *PageList) DeepCopyObject() runtime.Object {
	copied := *list
	list.ListMeta.DeepCopyInto(&copied.ListMeta)
	copied.Items = make([]Page, len(list.Items))
	for i := range list.Items {
		copied.Items[i] = *list.Items[i].DeepCopyObject().(*Page)
	}
	return &copied
}

func addPages(scheme *runtime.Scheme) {
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(version, &Page{}, &PageList{})
	metav1.AddToGroupVersion(scheme, version)
}
