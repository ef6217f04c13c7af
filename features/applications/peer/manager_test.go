package peer

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
)

func TestReadHistory_HasWhatARestoreStored(t *testing.T) {
	client := fake.NewSimpleClientset(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "site"}})
	store := secretstoretest.New(t).Records
	if got, err := readHistory(t.Context(), client, store, false); err != nil || got.ID != "site" || got.IsRestored {
		t.Errorf("got %+v, %v, want the cluster site, never restored", got, err)
	}
	restoredAt := time.Now()
	must(t, store.Write(t.Context(), map[string]any{applications.LostChangesKey: applications.LostChanges{UnknownAt: restoredAt}}))
	if got, err := readHistory(t.Context(), client, store, false); err != nil || !got.IsRestored || !got.Lost.UnknownAt.Equal(restoredAt) {
		t.Errorf("got %+v, %v, want a restore at %v", got, err, restoredAt)
	}
	must(t, endHold(t.Context(), store))
	if got, err := readHistory(t.Context(), client, store, false); err != nil || !got.IsRestored || !got.Lost.UnknownAt.IsZero() {
		t.Errorf("got %+v, %v after the hold was ended, want a restored cluster without lost changes", got, err)
	}
}
