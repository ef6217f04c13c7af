package restorestate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/seal"
)

func TestReplaceHosts_ForgetsOnlyCephOnTheOldHosts(t *testing.T) {
	keys := Keyring{Cluster: seal.SecretKeys{seal.NewSecretKey(time.Now())}}
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}}
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: cephapi.Driver}
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data", UID: "1"}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: pv.Name}}
	set := sitebackup.Set{Volumes: []sitebackup.Volume{{UID: "1", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}}}
	for own, want := range map[bool]string{true: "{[shop/data] [] [] [] [] true}", false: "{[] [] [] [] [shop/data] false}"} {
		connection, err := keys.Cluster[0].Encrypt(cephConnectionKey, fmt.Appendf(nil, `{"format":1,"setUpByTripod":%v}`, own))
		if err != nil {
			t.Fatal(err)
		}
		s := newStoreWithValues(t, map[string][]byte{cephConnectionKey: connection, volumePrefix + pv.Name: encodeObject(t, pv), claimPrefix + "shop/data": encodeObject(t, claim)})
		if got, err := ReplaceHosts(t.Context(), s, set, keys); err != nil || fmt.Sprint(got) != want || hasKey(s, volumePrefix+pv.Name) == own {
			t.Errorf("got %v, %v, want %s, and the PV only for an external Ceph cluster", got, err, want)
		}
		stored := getKey(s, cephConnectionKey)
		if plain, err := keys.decrypt(t.Context(), stored); err != nil || !isEncrypted(stored) || strings.Contains(string(plain), `"disconnected":true`) != own {
			t.Errorf("got the connection %s and error %v, want it encrypted, with disconnected=%v", plain, err, own)
		}
	}
}

func TestMakeReadable_UnreadableCephRecordMattersOnlyForVolumesOnCeph(t *testing.T) {
	record, err := seal.NewSecretKey(time.Now().Add(-time.Hour)).Encrypt(cephConnectionKey, []byte(`{"format":1,"disconnected":true}`))
	if err != nil {
		t.Fatal(err)
	}
	for driver, want := range map[string]int{cephapi.Driver: 1, "example.com/other": 0} {
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}}
		pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: driver}
		s := newStoreWithValues(t, map[string][]byte{cephConnectionKey: record, volumePrefix + pv.Name: encodeObject(t, pv)})
		_, lost, err := Keyring{Cluster: seal.SecretKeys{seal.NewSecretKey(time.Now())}}.MakeReadable(t.Context(), s)
		if err != nil || len(lost) != want || hasKey(s, cephConnectionKey) {
			t.Errorf("%s: got the lost keys %q, %v, want %d, and the record deleted", driver, lost, err, want)
		}
	}
}
