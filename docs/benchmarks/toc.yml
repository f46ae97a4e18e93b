- name: Benchmark results
  href: results.md
