package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

type fakeRecoveryKeyStore struct {
	state peer.AuthoritiesStatus
	down  bool
}

func (s *fakeRecoveryKeyStore) Status(context.Context) (peer.Status, error) {
	return peer.Status{Ready: true, Authorities: s.state}, nil
}

func (s *fakeRecoveryKeyStore) SetRecoveryKey(_ context.Context, key securityapi.RecoveryKeyRequest) error {
	if len(key.AuthenticationKey) == 0 {
		return errors.New("the authentication key is missing")
	}
	if s.down {
		return errors.New("no quorum")
	}
	s.state = peer.AuthoritiesStatus{RecoveryKeys: 1, RecoveryPublicKey: key.Public}
	return nil
}

func TestSetRecoveryKey_WithFile(t *testing.T) {
	dir, cluster := t.TempDir(), &fakeRecoveryKeyStore{}
	for _, step := range []struct {
		name, file                    string
		policy                        existingKeyPolicy
		down, fails, changed, current bool
	}{
		{name: "interrupted init", file: "a", down: true, fails: true},
		{name: "resumed init", file: "a", changed: true, current: true},
		{name: "repeated init", file: "a", current: true},
		{name: "init after the file was moved away", file: "b"},
		{name: "new key", file: "b", policy: replaceExistingKey, changed: true, current: true},
		{name: "repeated new key", file: "b", policy: replaceExistingKey, current: true},
		{name: "file with the replaced key", file: "a", policy: replaceExistingKey, fails: true},
	} {
		file, err := openRecoveryKeyFile(filepath.Join(dir, step.file))
		if err != nil {
			t.Fatal(err)
		}
		cluster.down = step.down
		before, result := cluster.state, changeResult{}
		err = setRecoveryKey(t.Context(), cluster, file, step.policy, &result)
		if (err != nil) != step.fails || result.Changed != step.changed || (cluster.state != before) != step.changed || result.RecoveryKey != "" || (result.RecoveryKeyFile != "") != step.current {
			t.Errorf("got %+v, %v; want %+v", result, err, step)
		}
		// Opening the file also checks its mode.
		if file, err = openRecoveryKeyFile(file.path); err != nil || step.current && file.recipient.Public != cluster.state.RecoveryPublicKey {
			t.Errorf("%s: got %+v, %v; want the key %s", step.name, file, err, cluster.state.RecoveryPublicKey)
		}
	}
	if err := errors.Join(os.Chmod(dir+"/a", 0o644), os.WriteFile(dir+"/notes", []byte("text"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"-", dir, dir + "/a", dir + "/notes", dir + "/missing/key"} {
		if _, err := openRecoveryKeyFile(path); err == nil {
			t.Errorf("%s: got no error, want the file refused", path)
		}
	}
}
