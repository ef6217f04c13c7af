package snapshot

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"filippo.io/age"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

func TestProperty_DecryptedFileReadsLikeThePlaintextUpToDamage(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	noError(t, err)
	random := make([]byte, 3*readAheadBytes)
	_, err = rand.NewChaCha8([32]byte{}).Read(random)
	noError(t, err)
	nearChunk := func(r *rapid.T, name string, chunks int) int {
		return max(0, rapid.IntRange(0, chunks).Draw(r, name)*ageChunkBytes+rapid.IntRange(-5000, 5000).Draw(r, name+" shift"))
	}
	property.Check(t, 100, func(r *rapid.T) {
		plain := random[:1+nearChunk(r, "size", 11)]
		reader, err := age.EncryptReader(bytes.NewReader(plain), identity.Recipient())
		noError(t, err)
		encrypted, err := io.ReadAll(reader)
		noError(t, err)
		chunks := (len(plain) + ageChunkBytes - 1) / ageChunkBytes
		// Opening the file already checks the last chunk, so that choice stands for no damage.
		damaged := rapid.IntRange(0, chunks-1).Draw(r, "damaged chunk")
		isDamaged := damaged < chunks-1
		if isDamaged {
			payload := len(encrypted) - len(plain) - chunks*ageTagBytes
			encrypted[payload+damaged*(ageChunkBytes+ageTagBytes)] ^= 1
		}
		decrypted, _, err := age.DecryptReaderAt(bytes.NewReader(encrypted), int64(len(encrypted)), identity)
		noError(t, err)
		file := newDecryptedFile(decrypted)
		for range 10 {
			offset, got := min(len(plain), nearChunk(r, "offset", chunks)), make([]byte, 1+nearChunk(r, "length", 5))
			end, wantErr := offset+len(got), error(nil)
			if end > len(plain) {
				end, wantErr = len(plain), io.EOF
			}
			if isDamaged && offset < (damaged+1)*ageChunkBytes && end > damaged*ageChunkBytes {
				end, wantErr = max(offset, damaged*ageChunkBytes), store.ErrDamagedSnapshot
			}
			n, err := file.ReadAt(got, int64(offset))
			if !bytes.Equal(got[:n], plain[offset:end]) || !errors.Is(err, wantErr) {
				r.Fatalf("at byte %d: got %d bytes and %v, want %d bytes of the plaintext and %v", offset, n, err, end-offset, wantErr)
			}
		}
	})
}
