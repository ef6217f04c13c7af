package signingkeys

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"github.com/tripod-cluster/tripod/features/supply"
)

func TestStore_TrustsLaterBlocksOnlyWhenAdded(t *testing.T) {
	var file bytes.Buffer
	for range 2 {
		key, keyErr := openpgp.NewEntity("test", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
		block, err := armor.Encode(&file, openpgp.PublicKeyType, nil)
		if err := errors.Join(keyErr, err); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(key.Serialize(block), block.Close()); err != nil {
			t.Fatal(err)
		}
		file.WriteByte('\n')
	}
	s := Store{Root: t.TempDir()}
	installed, pasted := s.Root+siteDir+"/site.asc", s.Root+"/pasted.asc"
	indented := bytes.ReplaceAll(file.Bytes(), []byte("\n"), []byte("\r\n  "))
	if err := errors.Join(os.MkdirAll(s.Root+siteDir, 0o755), os.WriteFile(installed, file.Bytes(), 0o644), os.WriteFile(pasted, indented, 0o644)); err != nil {
		t.Fatal(err)
	}
	if keys, err := s.List(); len(keys) != 1 || err == nil {
		t.Errorf("installed file: got %d keys and %v, want 1 key and a warning", len(keys), err)
	}
	if keys, err := s.Add(pasted, supply.ApplicationScope); len(keys) != 2 {
		t.Errorf("added file: got %d keys and %v, want 2 keys", len(keys), err)
	}
}
