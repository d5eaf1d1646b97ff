package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sort"
	"time"
)

// jobShape describes the jobs of a benchmark. By default they have no key, are not compressed, and take no time.
type jobShape struct {
	// The sum of the weights of the keys up to each key.
	weights []float64
	// Whether a few keys have most of the jobs.
	isSkewed bool
	isZstd   bool
	lasts    time.Duration
}

var shape jobShape

// newShape weights the key of rank r with 1 / r^exponent, so the exponent 0 makes all keys equally likely.
func newShape(keys int, exponent float64, codec string, lasts time.Duration) jobShape {
	weights := make([]float64, keys)
	sum := 0.0
	for rank := range weights {
		sum += math.Pow(float64(rank+1), -exponent)
		weights[rank] = sum
	}
	return jobShape{weights, exponent > 0, codec == "zstd", lasts}
}

func (s *jobShape) nextKey() []byte {
	if len(s.weights) == 0 {
		return nil
	}
	chosen := rand.Float64() * s.weights[len(s.weights)-1]
	return fmt.Appendf(nil, "key-%d", sort.SearchFloat64s(s.weights, chosen))
}

// nextValue returns bytes that zstd shrinks to about a half, or zeros.
func (s *jobShape) nextValue() []byte {
	value := make([]byte, jobBytes)
	if s.isZstd {
		for position := range value {
			value[position] = 'a' + byte(rand.N(16))
		}
	}
	return value
}
