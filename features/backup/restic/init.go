package restic

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/restic/chunker"
	"golang.org/x/crypto/poly1305" //nolint:staticcheck // restic's format requires Poly1305-AES.
	"golang.org/x/crypto/scrypt"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// `restic init` spends seconds on making a password hard to guess, and every later run half a second, for each volume.
// It has no option against that. Tripod's passwords are random, so Init writes the first key and the config itself, as
// https://restic.readthedocs.io/en/stable/100_references.html#keys-encryption-and-mac specifies them.
const (
	scryptN, scryptR, scryptP = 1024, 8, 1

	minPasswordBytes = 26 // 128 bits in base32
	initRetryDelay   = time.Second
)

var errExists = errors.New("the repository already exists")

// Init creates the repository, whose password must be random. It fails if the repository exists.
func (r Repository) Init(ctx context.Context) error {
	if len(r.Password) < minPasswordBytes {
		return fmt.Errorf("the password of a repository must have at least %d random characters", minPasswordBytes)
	}
	master := keysFrom(randomBytes(keysBytes))
	key, err := newKeyFile(master, r.Password)
	if err != nil {
		return err
	}
	config, err := newConfigFile(master)
	if err != nil {
		return err
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s := newServer(r.Handler, nil, abort)
	if err := s.checkEmpty(ctx); err != nil {
		return err
	}
	if _, _, err := s.retry(ctx, http.MethodPost, fmt.Sprintf("/keys/%x", sha256.Sum256(key)), key); err != nil {
		return err
	}
	_, _, err = s.retry(ctx, http.MethodPost, "/config", config)
	return err
}

// checkEmpty also refuses a repository that has lost only its config.
func (s *server) checkEmpty(ctx context.Context) error {
	found, _, err := s.retry(ctx, http.MethodHead, "/config", nil)
	if err != nil {
		return err
	}
	if found {
		return errExists
	}
	for _, dir := range []string{"/keys/", "/snapshots/"} {
		found, body, err := s.retry(ctx, http.MethodGet, dir, nil)
		if err != nil {
			return err
		}
		var files []struct{}
		if found && (json.Unmarshal(body, &files) != nil || len(files) > 0) {
			return errExists
		}
	}
	return nil
}

// retry repeats a request until it succeeds, finds no file to read, or makes the server abort ctx.
func (s *server) retry(ctx context.Context, method, path string, content []byte) (found bool, body []byte, _ error) {
	for ; ctx.Err() == nil; delay.Sleep(ctx, initRetryDelay) {
		status, body := requestWithBody(ctx, s, method, path, content)
		if ctx.Err() == nil && (status == http.StatusOK || status == http.StatusNotFound && method != http.MethodPost) {
			return status == http.StatusOK, body, nil
		}
	}
	return false, nil, context.Cause(ctx)
}

func newKeyFile(master keys, password sitebackup.Secret) ([]byte, error) {
	salt := randomBytes(64)
	derived, err := scrypt.Key([]byte(password), salt, scryptN, scryptR, scryptP, keysBytes)
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(master)
	if err != nil {
		return nil, err
	}
	sealed, err := keysFrom(derived).seal(plain)
	if err != nil {
		return nil, err
	}
	return json.Marshal(struct {
		Created  time.Time `json:"created"`
		Hostname string    `json:"hostname"`
		KDF      string    `json:"kdf"`
		N        int       `json:"N"`
		R        int       `json:"r"`
		P        int       `json:"p"`
		Salt     []byte    `json:"salt"`
		Data     []byte    `json:"data"`
	}{time.Now().UTC(), hostName, "scrypt", scryptN, scryptR, scryptP, salt, sealed})
}

func newConfigFile(master keys) ([]byte, error) {
	polynomial, err := chunker.RandomPolynomial()
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(struct {
		Version    int         `json:"version"`
		ID         string      `json:"id"`
		Polynomial chunker.Pol `json:"chunker_polynomial"`
	}{2, hex.EncodeToString(randomBytes(32)), polynomial})
	if err != nil {
		return nil, err
	}
	return master.seal(plain)
}

// keys are those for AES-256 in counter mode, and for Poly1305-AES.
type keys struct {
	Encrypt []byte `json:"encrypt"`
	MAC     struct {
		K []byte `json:"k"`
		R []byte `json:"r"`
	} `json:"mac"`
}

const keysBytes = 64

func keysFrom(b []byte) (k keys) {
	k.Encrypt, k.MAC.K, k.MAC.R = b[:32], b[32:48], b[48:]
	return k
}

// seal returns a nonce, the ciphertext and its MAC.
func (k keys) seal(plain []byte) ([]byte, error) {
	encryption, err := aes.NewCipher(k.Encrypt)
	if err != nil {
		return nil, err
	}
	nonceEncryption, err := aes.NewCipher(k.MAC.K)
	if err != nil {
		return nil, err
	}
	nonce, ciphertext := randomBytes(aes.BlockSize), make([]byte, len(plain))
	cipher.NewCTR(encryption, nonce).XORKeyStream(ciphertext, plain)
	var oneTimeKey [32]byte
	copy(oneTimeKey[:], k.MAC.R)
	nonceEncryption.Encrypt(oneTimeKey[len(k.MAC.R):], nonce)
	var mac [poly1305.TagSize]byte
	poly1305.Sum(&mac, ciphertext, &oneTimeKey)
	return slices.Concat(nonce, ciphertext, mac[:]), nil
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}
