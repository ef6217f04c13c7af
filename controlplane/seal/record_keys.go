package seal

// RecordKey is an AES-256 key for the store's encrypted records, such as those of applications and peer tokens.
type RecordKey struct {
	ID     string `json:"id"`
	Secret []byte `json:"secret"`
	// Epoch identifies the CA and the encryption configuration that the cluster had when the key was created. The key is
	// replaced when either changes.
	Epoch string `json:"epoch"`
}
