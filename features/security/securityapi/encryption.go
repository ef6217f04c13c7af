package securityapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	EncryptionRoute = hostapi.Define[hostapi.None, SecretEncryption](hostapi.Spec{
		Method: "GET", Path: "/v1/encryption", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	RotateEncryptionKeyRoute = hostapi.Define[hostapi.None, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/encryption/rotate", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested a rotation of the encryption key", DryRun: true,
	})
)

// SecretEncryption is the state of the encryption of Secrets and application records in the store.
type SecretEncryption struct {
	// Keys are the cluster's own keys. The first one encrypts. The list is empty until the cluster is hardened.
	Keys   []EncryptionKey `json:"keys"`
	Counts SecretCounts    `json:"counts"`
	// Pending is the number of values that the leader has yet to rewrite with the first key.
	Pending int `json:"pending"`
	// Problem is a condition that needs an operator, with the next step.
	Problem string `json:"problem,omitempty"`
}

// EncryptionKey describes a key without revealing it.
type EncryptionKey struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
}

// SecretCounts counts the stored Secrets and application records by how they are encrypted.
type SecretCounts struct {
	Unencrypted int `json:"unencrypted"`
	// ByClusterKey is indexed by the names of the cluster's own keys.
	ByClusterKey map[string]int `json:"byClusterKey"`
	// ByProvider is indexed by the providers of the operator's encryptionConfig, such as "kms".
	ByProvider map[string]int `json:"byProvider"`
	// ByProviderKey splits ByProvider by key. Its indexes have the form "secretbox key1".
	ByProviderKey map[string]int `json:"byProviderKey,omitempty"`
}

// SecretEncryption returns the state of encryption in this peer's replica of the store.
func (c Client) SecretEncryption(ctx context.Context) (SecretEncryption, error) {
	return hostapi.Call(ctx, c.admin, EncryptionRoute, hostapi.None{})
}

// RotateEncryptionKey starts a rotation of the cluster's key. It returns false, and creates no key, if an earlier
// rotation is still rewriting Secrets.
func (c Client) RotateEncryptionKey(ctx context.Context) (started bool, err error) {
	return hostapi.Call(ctx, c.admin, RotateEncryptionKeyRoute, hostapi.None{})
}
