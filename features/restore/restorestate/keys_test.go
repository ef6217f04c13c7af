package restorestate

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/seal"
)

func TestKeyRules_CoverEveryStoredKey(t *testing.T) {
	page, err := os.ReadFile("../../../docs/develop/stored-formats.md")
	keys := regexp.MustCompile("`(/tripod/[^`]+)`").FindAllStringSubmatch(string(page), -1)
	if err != nil || len(keys) == 0 {
		t.Fatalf("got no keys from docs/develop/stored-formats.md: %v", err)
	}
	for _, match := range keys {
		if !slices.ContainsFunc(keyRules, func(r keyRule) bool {
			return strings.HasPrefix(match[1], r.prefix) || strings.HasPrefix(r.prefix, match[1])
		}) {
			t.Errorf("got no rule for %s, want one in keyRules that says what a restore does with it", match[1])
		}
	}
}

func TestCarryForward_MarksFinishedHooksInBothRecordFormats(t *testing.T) {
	const hardenedKey = applicationPrefix + "application-shop"
	clusterKeys := seal.SecretKeys{seal.NewSecretKey(time.Now())}
	recordAt := func(digest string) hardenedRecord {
		return hardenedRecord{map[string]string{"tripod.dev/release": `{"operation":{"type":"upgrade","phase":"done","digest":"` + digest + `"}}`},
			map[string][]byte{"record": []byte(`{"stamp":"s","applied":"s"}`)}}
	}
	hardened := func(record hardenedRecord) map[string][]byte {
		value, err := json.Marshal(record)
		if err == nil {
			value, err = clusterKeys[0].Encrypt(hardenedKey, value)
		}
		if err != nil {
			t.Fatal(err)
		}
		return map[string][]byte{hardenedKey: value}
	}
	old := recordAt("v1")
	legacy := map[string][]byte{systemSecretPrefix + "application-shop": encodeObject(t, &corev1.Secret{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Name: "application-shop", Annotations: old.Annotations}, Data: old.Data})}
	for keyCount, snapshot := range []map[string][]byte{legacy, hardened(old)} {
		restored, keys := newStoreWithValues(t, snapshot), Keyring{Cluster: clusterKeys[:keyCount], Replaced: clusterKeys}
		if _, err := CarryForward(t.Context(), restored, newStoreWithValues(t, hardened(recordAt("v2"))), 0, keys); err != nil {
			t.Fatal(err)
		}
		stored := findRecord(restored, "shop")
		got, err := keys.readRecord(t.Context(), stored)
		if err != nil || got.Annotations["tripod.dev/finished-hooks"] != `{"v2":"done"}` || len(got.Data) != 1 || isEncrypted(stored) != (keyCount > 0) {
			t.Errorf("%s: got %v, %v, want the record with the hooks of v2 finished, encrypted as before", stored.Key, got, err)
		}
	}
}

func TestCarryForward_KeyRotationIsNoChangeOfAToken(t *testing.T) {
	const key = peerTokensPrefix + "abc123"
	keys := Keyring{Cluster: seal.SecretKeys{seal.NewSecretKey(time.Now()), seal.NewSecretKey(time.Now().Add(-time.Hour))}}
	encrypted := func(keyIndex int, plain string) map[string][]byte {
		value, err := keys.Cluster[keyIndex].Encrypt(key, []byte(plain))
		if err != nil {
			t.Fatal(err)
		}
		return map[string][]byte{key: value}
	}
	for current, want := range map[string][]string{"unused": nil, "used": {"join tokens"}} {
		restored := newStoreWithValues(t, encrypted(1, "unused"))
		kept, err := CarryForward(t.Context(), restored, newStoreWithValues(t, encrypted(0, current)), 0, keys)
		if err != nil || !slices.Equal(kept, want) {
			t.Fatalf("%s: got %q, %v, want %q", current, kept, err, want)
		}
		if got, err := keys.decrypt(t.Context(), getKey(restored, key)); err != nil || string(got) != current {
			t.Errorf("got the token %q, %v, want %q", got, err, current)
		}
	}
}

func TestHoldUnfinishedApplications_MarksOnlyUnappliedRecords(t *testing.T) {
	for applied, want := range map[string]bool{"s": false, "earlier": true} {
		record := &corev1.Secret{
			TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
			ObjectMeta: metav1.ObjectMeta{Name: "application-shop"},
			Data:       map[string][]byte{"record": []byte(`{"stamp":"s","applied":"` + applied + `"}`)},
		}
		restored := newStoreWithValues(t, map[string][]byte{systemSecretPrefix + record.Name: encodeObject(t, record)})
		if err := HoldUnfinishedApplications(t.Context(), restored, Keyring{}); err != nil {
			t.Fatal(err)
		}
		got, err := Keyring{}.readRecord(t.Context(), findRecord(restored, "shop"))
		if err != nil || strings.Contains(string(got.Data["record"]), `"repeatedStamp":"s"`) != want {
			t.Errorf("applied %q: got %v, %v, want it marked: %v", applied, got, err, want)
		}
	}
}
