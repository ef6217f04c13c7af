package restorestate

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestNoteLostApplicationChanges_AnyVersionWithoutTheReplacedState(t *testing.T) {
	now := time.Now()
	stateWith := func(cluster, key string, value []byte) *store.Store {
		s := stateWithPod(t, cluster, 0, nil)
		if err := put(s, []byte(key), value); err != nil {
			t.Fatal(err)
		}
		return s
	}
	const recordKey = systemSecretPrefix + "application-shop"
	record := encodeObject(t, &corev1.Secret{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, ObjectMeta: metav1.ObjectMeta{Name: "application-shop"},
		Data: map[string][]byte{"record": []byte(`{"stamp":"s","applied":"s"}`)},
	})
	for _, c := range []struct {
		name          string
		replaced      *store.Store
		wantUnknownAt time.Time
		wantVersions  int
	}{
		{name: "new host", wantUnknownAt: now},
		{name: "another cluster", replaced: stateWith("other", recordKey, record), wantUnknownAt: now},
		{name: "damaged record", replaced: stateWith("site", recordKey, []byte("damaged")), wantUnknownAt: now},
		{name: "newer application", replaced: stateWith("site", recordKey, record), wantVersions: 1},
		{name: "earlier restore", replaced: stateWith("site", applications.LostChangesKey, []byte(`{"unknownAt":"1970-01-01T00:00:01Z"}`)),
			wantUnknownAt: time.Unix(1, 0)},
	} {
		restored := stateWithPod(t, "site", 0, nil)
		if err := NoteLostApplicationChanges(t.Context(), restored, c.replaced, Keyring{}, now); err != nil {
			t.Fatal(err)
		}
		var got applications.LostChanges
		_, err := records.Store{Local: restored}.Get(applications.LostChangesKey, &got)
		if err != nil || !got.UnknownAt.Equal(c.wantUnknownAt) || len(got.Versions) != c.wantVersions {
			t.Errorf("%s: got %+v, %v, want unknown changes at %v and %d versions", c.name, got, err, c.wantUnknownAt, c.wantVersions)
		}
	}
}
