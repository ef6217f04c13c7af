package apiserver

import (
	"bytes"
	"testing"

	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
	"k8s.io/apiserver/pkg/storage/value/encrypt/secretbox"
)

// prefixCipher marks values instead of encrypting them.
type prefixCipher string

func (c prefixCipher) Encrypt(_ string, plain []byte) ([]byte, error) {
	return append([]byte(c), plain...), nil
}
func (c prefixCipher) Recognizes(stored []byte) bool                   { return bytes.HasPrefix(stored, []byte(c)) }
func (c prefixCipher) Decrypt(_ string, stored []byte) ([]byte, error) { return stored[len(c):], nil }

func TestSecretTransformer_OperatorKeyTakesPrecedence(t *testing.T) {
	const clusters, operators = "k8s:enc:cluster:", "k8s:enc:secretbox:"
	none := value.PrefixTransformer{Transformer: identity.NewEncryptCheckTransformer()}
	box := value.PrefixTransformer{Prefix: []byte(operators), Transformer: secretbox.NewSecretboxTransformer([32]byte{1})}
	key := value.DefaultContext("/registry/secrets/default/a")
	for name, c := range map[string]struct {
		configured value.Transformer
		wantPrefix string
	}{
		"no configuration": {none.Transformer, clusters},
		"identity first":   {value.NewPrefixTransformers(nil, none, box), clusters},
		"operator's key":   {value.NewPrefixTransformers(nil, box), operators},
	} {
		transformer := secretTransformer{configured: c.configured, cipher: prefixCipher(clusters)}
		written, err := transformer.TransformToStorage(t.Context(), []byte("plain"), key)
		if err != nil || !bytes.HasPrefix(written, []byte(c.wantPrefix)) {
			t.Errorf("%s: got %q, %v, want the prefix %q", name, written, err, c.wantPrefix)
		}
		for _, stored := range [][]byte{written, []byte(clusters + "plain")} {
			wantStale := !bytes.HasPrefix(stored, []byte(c.wantPrefix))
			if got, stale, err := transformer.TransformFromStorage(t.Context(), stored, key); err != nil || string(got) != "plain" || stale != wantStale {
				t.Errorf("%s: read %q: got %q, stale=%v, %v, want the plain text and stale=%v", name, stored, got, stale, err, wantStale)
			}
		}
	}
}
