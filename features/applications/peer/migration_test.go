package peer

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/records"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeSecrets keeps Secrets at the keys and with the resource versions that the API server gives them.
type fakeSecrets struct {
	applications.RecordStore
	store *secretstore.Store
	// Each hook runs once.
	beforeCreate, beforeList, afterList func()
}

func runOnce(hook *func()) {
	if run := *hook; run != nil {
		*hook = nil
		run()
	}
}

func (f *fakeSecrets) Create(ctx context.Context, s *v1.Secret) (*v1.Secret, error) {
	runOnce(&f.beforeCreate)
	return s, f.store.Records.Write(ctx, map[string]any{secretsPrefix + s.Name: s})
}

func (f *fakeSecrets) List(context.Context) (all []v1.Secret, err error) {
	runOnce(&f.beforeList)
	defer runOnce(&f.afterList)
	stored, err := secretstore.List[v1.Secret](f.store, secretsPrefix)
	for version, s := range stored {
		s.ResourceVersion = fmt.Sprint(version.Revision)
		all = append(all, s)
	}
	return all, err
}

func record(name, content string) *v1.Secret {
	return &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "application-" + name, Annotations: map[string]string{"tripod.dev/release": "hooks of " + name}},
		Data:       map[string][]byte{"manifests": []byte(content)},
	}
}

var shop, blog = record("shop", "password: sesame"), record("blog", "replicas: 2")

func create(t *testing.T, store applications.RecordStore, s *v1.Secret) *v1.Secret {
	t.Helper()
	created, err := store.Create(t.Context(), s)
	must(t, err)
	return created
}

// legacyCluster returns a cluster that is not hardened and has the records shop and blog.
func legacyCluster(t *testing.T) (migratingRecords, *fakeSecrets) {
	secrets := &fakeSecrets{store: secretstoretest.New(t)}
	m := migratingRecords{secrets: secrets, store: secrets.store}
	create(t, m, shop)
	create(t, m, blog)
	return m, secrets
}

func wantRecords(t *testing.T, store applications.RecordStore, records ...*v1.Secret) {
	t.Helper()
	all, err := store.List(t.Context())
	must(t, err)
	got, want := map[string]storedRecord{}, map[string]storedRecord{}
	for _, s := range all {
		got[s.Name] = storedRecord{s.Annotations, s.Data}
	}
	for _, s := range records {
		want[s.Name] = storedRecord{s.Annotations, s.Data}
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got the records %s, want %s", got, want)
	}
}

func TestMigration_MovesAndEncryptsRecordsOnceHardened(t *testing.T) {
	m, secrets := legacyCluster(t)
	wantRecords(t, m, shop, blog)
	wantRecords(t, secrets, shop, blog)

	secretstoretest.Harden(t, m.store)
	wantRecords(t, m, shop, blog)
	wantRecords(t, secrets)
	if keys := secretstoretest.KeysContaining(t, m.store, base64.StdEncoding.EncodeToString(shop.Data["manifests"])); keys != nil {
		t.Errorf("got unencrypted manifests in %v, want none", keys)
	}

	create(t, secrets, record("forged", "a privileged pod"))
	create(t, secrets, record("shop", "a privileged pod"))
	wantRecords(t, m, shop, blog)
}

// failingKeyring encrypts one value, and then fails.
type failingKeyring struct {
	secretstore.Keyring
	calls int
}

func (k *failingKeyring) Encrypt(key string, plain []byte) ([]byte, error) {
	if k.calls++; k.calls > 1 {
		return nil, errors.New("interrupted")
	}
	return k.Keyring.Encrypt(key, plain)
}

// A partial list would let the applier prune objects, and the supply collect images, that are still needed.
func TestMigration_InterruptedRunListsNothingAndResumes(t *testing.T) {
	m, _ := legacyCluster(t)
	secretstoretest.Harden(t, m.store)
	working := m.store.Keyring
	m.store.Keyring = &failingKeyring{Keyring: working}
	if all, err := m.List(t.Context()); err == nil {
		t.Fatalf("got %d records, want an error", len(all))
	}
	m.store.Keyring = working
	wantRecords(t, m, shop, blog)
}

func TestMigration_ConcurrentOperations(t *testing.T) {
	migrateOnAnotherPeer := func(t *testing.T, m migratingRecords) func() {
		return func() {
			secretstoretest.Harden(t, m.store)
			wantRecords(t, m, shop, blog)
		}
	}
	t.Run("a record changes during the migration", func(t *testing.T) {
		m, secrets := legacyCluster(t)
		secretstoretest.Harden(t, m.store)
		newer := record("shop", "newer")
		secrets.afterList = func() { create(t, secrets, newer) }
		wantRecords(t, m, newer, blog)
	})
	t.Run("two peers migrate", func(t *testing.T) {
		m, secrets := legacyCluster(t)
		secretstoretest.Harden(t, m.store)
		secrets.afterList = migrateOnAnotherPeer(t, m)
		wantRecords(t, m, shop, blog)
	})
	t.Run("the migration overtakes a list", func(t *testing.T) {
		m, secrets := legacyCluster(t)
		secrets.beforeList = migrateOnAnotherPeer(t, m)
		wantRecords(t, m, shop, blog)
	})
	t.Run("the migration overtakes a write", func(t *testing.T) {
		m, secrets := legacyCluster(t)
		secrets.beforeCreate = migrateOnAnotherPeer(t, m)
		wantRecords(t, m, shop, blog, create(t, m, record("late", "late")))
	})
}

func TestMigration_RefusesLaterFormat(t *testing.T) {
	m, _ := legacyCluster(t)
	must(t, m.store.Records.Write(t.Context(), map[string]any{storageFormatKey: storageFormat + 1}, records.Version{Key: storageFormatKey}))
	if _, err := m.List(t.Context()); !strings.Contains(fmt.Sprint(err), "upgrade this peer") {
		t.Errorf("got %v, want a request to upgrade", err)
	}
}

func TestEncryptedRecords_RejectStaleWrites(t *testing.T) {
	e := encryptedRecords{secretstoretest.New(t)}
	first := create(t, e, shop)
	second, err := e.Update(t.Context(), first)
	must(t, err)
	_, createErr := e.Create(t.Context(), shop)
	_, updateErr := e.Update(t.Context(), first)
	for verb, err := range map[string]error{"create": createErr, "update": updateErr, "delete": e.Delete(t.Context(), first)} {
		if !apierrors.IsConflict(err) {
			t.Errorf("%s: got %v, want a conflict", verb, err)
		}
	}
	must(t, e.Delete(t.Context(), second))
	must(t, e.Delete(t.Context(), second))
	wantRecords(t, e)
}
