- name: Benchmark results
  href: results.md
- name: Running the benchmarks
  href: running.md
