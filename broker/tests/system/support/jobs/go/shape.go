package main

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// jobShape describes the jobs of a benchmark. By default they have no key, and take no time.
type jobShape struct {
	keys  int
	lasts time.Duration
}

var shape jobShape

func (s *jobShape) nextKey() []byte {
	if s.keys == 0 {
		return nil
	}
	return fmt.Appendf(nil, "key-%d", rand.N(s.keys))
}

// nextValue returns zeros, or the job's duration in seconds, which the workers of the manual expect.
func (s *jobShape) nextValue() []byte {
	if s.lasts == 0 {
		return make([]byte, jobBytes)
	}
	return fmt.Appendf(nil, "%0*.3f", jobBytes, s.lasts.Seconds())
}
