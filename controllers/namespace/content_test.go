package namespace

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	metadatafake "k8s.io/client-go/metadata/fake"
)

func TestClearResource_LargeCollectionIsDeletedByName(t *testing.T) {
	scheme := metadatafake.NewTestScheme()
	if err := metav1.AddMetaToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	var objects []apiruntime.Object
	for i := range 80 {
		objects = append(objects, object("Secret", "shop", fmt.Sprint("secret-", i)))
	}
	client := metadatafake.NewSimpleMetadataClient(scheme, objects...)
	if left, err := (&content{client: client}).clearResource(t.Context(), "shop", resource{secrets, true}); err != nil || len(left) > 0 {
		t.Errorf("got %d objects and the error %v, want neither", len(left), err)
	}
	for _, action := range client.Actions() {
		if action.GetVerb() == "delete-collection" {
			t.Error("got a request that loads the whole collection, want none")
		}
	}
}
