package inputlimit

import "errors"

// The major types of CBOR that have content after their head, and the byte that ends an indefinite length (RFC 8949, section 3).
const (
	cborBytes = 2
	cborText  = 3
	cborArray = 4
	cborMap   = 5
	cborTag   = 6
	cborBreak = 0xff
)

var errInvalidCBOR = errors.New("invalid CBOR")

// CheckCBOR is like CheckJSON for one CBOR data item. It leaves invalid input to the caller's decoder, which must check
// that all of it is well-formed before it decodes anything.
func (l Limits) CheckCBOR(data []byte) error {
	if err := l.CheckSize(int64(len(data))); err != nil {
		return err
	}
	scanner := cborScanner{limits: &l, rest: data}
	if err := scanner.addItem(top); errors.Is(err, ErrExceeded) {
		return err
	}
	return nil
}

type cborScanner struct {
	limits *Limits
	rest   []byte
	shape  Shape
}

// cborHead starts each data item. Its argument is a length for strings, arrays and maps.
type cborHead struct {
	majorType  byte
	argument   uint64
	indefinite bool
}

// readHead skips tags.
func (s *cborScanner) readHead() (cborHead, error) {
	for len(s.rest) > 0 {
		head, info := cborHead{majorType: s.rest[0] >> 5}, s.rest[0]&31
		s.rest = s.rest[1:]
		switch {
		case info < 24:
			head.argument = uint64(info)
		case info == 31:
			head.indefinite = true
		case info > 27 || len(s.rest) < 1<<(info-24):
			return head, errInvalidCBOR
		default:
			for range 1 << (info - 24) {
				head.argument, s.rest = head.argument<<8|uint64(s.rest[0]), s.rest[1:]
			}
		}
		if head.majorType != cborTag {
			return head, nil
		}
	}
	return cborHead{}, errInvalidCBOR
}

// hasElement reports whether a collection has an element with the index i, and consumes the end of an indefinite length.
func (s *cborScanner) hasElement(head cborHead, i uint64) bool {
	if !head.indefinite {
		return i < head.argument
	}
	if len(s.rest) > 0 && s.rest[0] == cborBreak {
		s.rest = s.rest[1:]
		return false
	}
	return true
}

func (s *cborScanner) addItem(at position) error {
	head, err := s.readHead()
	if err != nil {
		return err
	}
	if err := s.shape.add(s.limits, at); err != nil {
		return err
	}
	isString := head.majorType == cborBytes || head.majorType == cborText
	switch {
	case isString && !head.indefinite:
		if head.argument > uint64(len(s.rest)) {
			return errInvalidCBOR
		}
		s.rest = s.rest[head.argument:]
	case isString, head.majorType == cborArray: // A string of indefinite length is a list of its pieces.
		for i := uint64(0); s.hasElement(head, i); i++ {
			if err := s.addItem(at.item()); err != nil {
				return err
			}
		}
	case head.majorType == cborMap:
		for i := uint64(0); s.hasElement(head, i); i++ {
			before := len(s.rest)
			if err := s.addItem(at.key()); err != nil {
				return err
			}
			if err := s.addItem(at.member(before - len(s.rest))); err != nil {
				return err
			}
		}
	}
	return nil
}
