package gateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"io/fs"
	"net/http"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	maxFileBytes = 4 << 30
	// maxSmallFileBytes applies to a config, a key and a lock, which are held in memory.
	maxSmallFileBytes = 16 << 10
)

// ErrChecksum means that a file of a repository is damaged.
var ErrChecksum = errors.New("the upload's SHA-256 hash does not match its name")

// upload stores a file. Every file but the config is named after its hash, so an upload cannot change its content.
func (r *repository) upload(x *exchange, t target) error {
	size, initializes := x.request.ContentLength, t.kind == "config" || t.kind == "keys"
	if size < 0 {
		return refusal(http.StatusLengthRequired, "the upload has no Content-Length")
	}
	if size > maxFileBytes || size > maxSmallFileBytes && (initializes || t.kind == "locks") {
		return refusal(http.StatusRequestEntityTooLarge, "the upload is too large for its file type")
	}
	body := r.gateway.Throttle(x.ctx, x)
	if t.id != "" {
		body = Verifying(body, t.id)
	}
	if initializes && t.access != sitebackup.ReadWrite {
		return r.initialize(x.ctx, t, body)
	}
	return t.store.Put(x.ctx, t.name, body, size)
}

// initialize stores a key or the config if the repository has no config. Otherwise it accepts only a repeated upload.
func (r *repository) initialize(ctx context.Context, t target, body io.Reader) error {
	content, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	r.gateway.initializing.Lock()
	defer r.gateway.initializing.Unlock()
	if _, err := t.store.Stat(ctx, r.target("config", "").name); errors.Is(err, fs.ErrNotExist) {
		return t.store.Put(ctx, t.name, bytes.NewReader(content), int64(len(content)))
	} else if err != nil {
		return err
	}
	file, err := t.store.Get(ctx, t.name, 0, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return errForbidden
	} else if err != nil {
		return err
	}
	defer file.Close()
	stored, err := io.ReadAll(io.LimitReader(file, maxSmallFileBytes+1))
	if err != nil {
		return err
	}
	if !bytes.Equal(stored, content) {
		return errForbidden
	}
	return nil
}

// Verifying returns a reader that ends with ErrChecksum unless the data has the SHA-256 hash id.
func Verifying(r io.Reader, id string) io.Reader { return verifyingReader{r, sha256.New(), id} }

type verifyingReader struct {
	source io.Reader
	hash   hash.Hash
	want   string
}

func (v verifyingReader) Read(p []byte) (int, error) {
	n, err := v.source.Read(p)
	v.hash.Write(p[:n])
	if err == io.EOF && hex.EncodeToString(v.hash.Sum(nil)) != v.want {
		return 0, ErrChecksum
	}
	return n, err
}
