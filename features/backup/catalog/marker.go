package catalog

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// ErrNotInitialized means that a destination has no marker.
var ErrNotInitialized = errors.New("the backup destination is not initialized: mount the disk, or run `controld backup init`")

// The bounds of a site password's length.
const minPasswordBytes, maxPasswordBytes = 16, 1024

// Open reads the marker, and decrypts the site password with a recovery key.
func Open(ctx context.Context, s sitebackup.ObjectStore, id age.Identity) (Catalog, sitebackup.Marker, error) {
	marker, err := ReadMarkerOrCopy(ctx, s)
	if err != nil {
		return Catalog{}, marker, err
	}
	password, err := UnsealPassword(marker.SealedPassword, id)
	if err == nil {
		return Catalog{Store: s, Password: password}, marker, nil
	}
	failure := fmt.Errorf("%s: %w", s, err)
	// The JSON can be valid although the password in it is damaged.
	copied, err := readMarker(ctx, s, sitebackup.MarkerCopyObject)
	if err != nil || copied.ID != marker.ID {
		return Catalog{}, marker, failure
	}
	password, err = UnsealPassword(copied.SealedPassword, id)
	if err != nil {
		return Catalog{}, marker, failure
	}
	return Catalog{Store: s, Password: password}, copied, nil
}

// ReadMarker returns a destination's marker. Its error may wrap ErrNotInitialized or ErrCorrupt.
func ReadMarker(ctx context.Context, s sitebackup.ObjectStore) (sitebackup.Marker, error) {
	return readMarker(ctx, s, sitebackup.MarkerObject)
}

// ReadMarkerOrCopy is ReadMarker for those who only read. The copy may name an earlier owner.
func ReadMarkerOrCopy(ctx context.Context, s sitebackup.ObjectStore) (sitebackup.Marker, error) {
	marker, err := ReadMarker(ctx, s)
	if errors.Is(err, ErrNotInitialized) || errors.Is(err, ErrCorrupt) {
		if copied, copyErr := readMarker(ctx, s, sitebackup.MarkerCopyObject); copyErr == nil {
			return copied, nil
		}
	}
	return marker, err
}

// CopyMarker brings the copy of the marker up to date. It leaves the copy alone if the marker is lost or corrupt.
func CopyMarker(ctx context.Context, s sitebackup.ObjectStore) error {
	marker, err := ReadMarker(ctx, s)
	if errors.Is(err, ErrNotInitialized) || errors.Is(err, ErrCorrupt) {
		return nil
	}
	if err != nil {
		return err
	}
	if copied, err := readMarker(ctx, s, sitebackup.MarkerCopyObject); err == nil && reflect.DeepEqual(copied, marker) {
		return nil
	}
	return writeJSON(ctx, Catalog{Store: s}, sitebackup.MarkerCopyObject, marker)
}

// notInitializedError is ErrNotInitialized with the advice for one type of destination.
type notInitializedError struct{ advice string }

func (e notInitializedError) Error() string {
	return "the backup destination is not initialized: " + e.advice + ", or run `controld backup init`"
}

func (notInitializedError) Is(target error) bool { return target == ErrNotInitialized }

// Advice says what to check after ErrNotInitialized, for a caller that expects backups to exist.
func Advice(err error) string {
	if e, ok := errors.AsType[notInitializedError](err); ok {
		return e.advice
	}
	return "mount the disk"
}

func readMarker(ctx context.Context, s sitebackup.ObjectStore, name string) (sitebackup.Marker, error) {
	c := Catalog{Store: s}
	marker, err := readJSON[sitebackup.Marker](ctx, c, name)
	missing, hasAdvice := errors.AsType[sitebackup.NoMarkerError](err)
	switch {
	case hasAdvice:
		err = fmt.Errorf("%s: %w", s, notInitializedError{missing.Advice})
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%s: %w", s, ErrNotInitialized)
	case marker.Format > sitebackup.Format:
		err = c.newerFormatError(sitebackup.MarkerObject, marker.Format)
	case errors.Is(err, ErrCorrupt), err == nil && (marker.Format < 1 || !namePattern.MatchString(marker.ID)):
		err = fmt.Errorf("%s at %s: %w: run `controld backup init` on the cluster that wrote it", sitebackup.MarkerObject, s, ErrCorrupt)
	}
	return marker, err
}

// WriteMarker creates or replaces a destination's marker.
func WriteMarker(ctx context.Context, s sitebackup.ObjectStore, marker sitebackup.Marker) error {
	marker.Format = sitebackup.Format
	return writeJSON(ctx, Catalog{Store: s}, sitebackup.MarkerObject, marker)
}

// NewPassword returns a site password with at least 256 random bits.
func NewPassword() sitebackup.Secret { return sitebackup.Secret(rand.Text() + rand.Text()) }

// SealPassword returns an age file with the password.
func SealPassword(password sitebackup.Secret, to ...age.Recipient) ([]byte, error) {
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to...)
	if err != nil {
		return nil, fmt.Errorf("encrypt the password of the backups: %w", err)
	}
	_, err = io.WriteString(w, string(password))
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, fmt.Errorf("encrypt the password of the backups: %w", err)
	}
	return sealed.Bytes(), nil
}

// UnsealPassword decrypts the result of SealPassword.
func UnsealPassword(sealed []byte, ids ...age.Identity) (sitebackup.Secret, error) {
	r, err := age.Decrypt(bytes.NewReader(sealed), ids...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return "", errors.New("the recovery key does not open these backups: add the last key of the cluster that wrote them to the key file")
	}
	if err != nil {
		return "", fmt.Errorf("decrypt the password in %s: %w", sitebackup.MarkerObject, ErrCorrupt)
	}
	// A snapshot is encrypted for the same keys, and its first bytes can be guessed. They must not pass for a password.
	password, err := io.ReadAll(io.LimitReader(r, maxPasswordBytes+1))
	if err != nil || len(password) < minPasswordBytes || len(password) > maxPasswordBytes {
		return "", fmt.Errorf("decrypt the password in %s: %w", sitebackup.MarkerObject, ErrCorrupt)
	}
	return sitebackup.Secret(password), nil
}
