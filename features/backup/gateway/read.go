package gateway

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strconv"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

var rangePattern = regexp.MustCompile(`^bytes=(\d{1,18})-(\d{0,18})$`)

func (r *repository) download(x *exchange, t target) error {
	object, err := t.store.Stat(x.ctx, t.name)
	if err != nil {
		return err
	}
	offset, length, ok := parseRange(x.request.Header.Get("Range"), object.Bytes)
	if !ok {
		return refusal(http.StatusRequestedRangeNotSatisfiable, "the range is not within the file")
	}
	var body io.ReadCloser
	if x.request.Method == http.MethodGet {
		if body, err = t.store.Get(x.ctx, t.name, offset, length); err != nil {
			return err
		}
		defer body.Close()
	}
	x.responding = true
	x.Header().Set("Content-Type", "application/octet-stream")
	x.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	if length < object.Bytes {
		x.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", offset, offset+length-1, object.Bytes))
		x.WriteHeader(http.StatusPartialContent)
	}
	if body == nil {
		return nil
	}
	n, err := io.Copy(x, throttledReader{x.ctx, body, r.gateway.limiter})
	if n == length {
		return nil // The client may disconnect as soon as it has the last byte.
	}
	return fmt.Errorf("sent %d of %d bytes: %v", n, length, err)
}

// parseRange accepts the forms of the Range header that restic sends.
func parseRange(header string, size int64) (offset, length int64, ok bool) {
	if header == "" || header == "bytes=0-" {
		return 0, size, true
	}
	match := rangePattern.FindStringSubmatch(header)
	if match == nil {
		return 0, 0, false
	}
	offset, _ = strconv.ParseInt(match[1], 10, 64)
	if last, err := strconv.ParseInt(match[2], 10, 64); err == nil {
		size = min(size, last+1)
	}
	return offset, size - offset, offset < size
}

func (r *repository) list(x *exchange, t target) error {
	x.Header().Set("Content-Type", "application/vnd.x.restic.rest.v2")
	out, separator := bufio.NewWriterSize(x, chunkBytes), ""
	fmt.Fprint(out, "[")
	err := t.store.List(x.ctx, t.name, func(object sitebackup.Object) error {
		id := path.Base(object.Name)
		if !pathPattern().MatchString(t.kind+"/"+id) || r.target(t.kind, id).name != object.Name {
			return nil // Another program has left this file.
		}
		_, err := fmt.Fprintf(out, `%s{"name":%q,"size":%d}`, separator, id, object.Bytes)
		separator = ","
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprint(out, "]")
	return out.Flush()
}
