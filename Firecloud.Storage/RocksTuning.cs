// This file defines the RocksDB options and explains why they differ from the defaults.
using RocksDbSharp;

namespace Firecloud.Storage;

internal static class RocksTuning
{
    // A table file is compacted if three quarters of its rows, or of any window of consecutive rows, are deletions. This reclaims
    // space and removes deletion markers that would slow down scans. The window exceeds the number of B-tree pages in a write
    // buffer, because deleting a busy collection's obsolete pages would otherwise cause a compaction after every flush.
    private const int DeletionWindow = 32_768;
    private const double DeletionRatio = 0.75;

    // Split the caches into four shards instead of RocksDB's default of 64. A block larger than a shard is never cached, so
    // small shards would exclude large values, and a small shard of open files overflows long before the limit is reached. Four
    // shards are enough, because few threads use the caches.
    private const int CacheShardBits = 2;
    private const int TwoLevelIndexType = 2;
    private const ulong MetadataBlockBytes = 4096;

    // The memtable Bloom filter takes this fraction of the write buffer size.
    private const double MemtableBloomRatio = 0.01;

    // Larger rows are stored in blob files, so that compaction moves only their keys (WiscKey, Lu et al. 2016).
    public const int MinBlobBytes = 4096;

    // Small blob files let RocksDB reclaim space in small steps, which matters on a nearly full disk.
    public const int BlobFileBytes = 32 << 20;

    private const ulong FilesPerCompaction = 8;

    // The version is pinned, because a RocksDB update could raise the default and thereby prevent a rollback.
    private const int TableFormatVersion = 7;

    private const long RefillMicroseconds = 100_000;
    private const int Fairness = 10;

    public static DbOptions CreateOptions(RocksStoreOptions options, bool createIfMissing)
    {
        var tables = new BlockBasedTableOptions()
            .SetCacheIndexAndFilterBlocks(true)
            .SetPinL0FilterAndIndexBlocksInCache(true)
            .SetFilterPolicy(BloomFilterPolicy.Create(10, false));
        var native = Native.Instance;
        native.rocksdb_block_based_options_set_format_version(tables.Handle, TableFormatVersion);
        // Use partitioned indexes and filters. Without partitioning, they grow to several megabytes and have to be read again for
        // every record lookup.
        native.rocksdb_block_based_options_set_index_type(tables.Handle, TwoLevelIndexType);
        native.rocksdb_block_based_options_set_partition_filters(tables.Handle, 1);
        native.rocksdb_block_based_options_set_pin_top_level_index_and_filter(tables.Handle, 1);
        native.rocksdb_block_based_options_set_metadata_block_size(tables.Handle, MetadataBlockBytes);
        var cacheOptions = native.rocksdb_lru_cache_options_create();
        native.rocksdb_lru_cache_options_set_capacity(cacheOptions, (nuint)options.BlockCacheBytes);
        native.rocksdb_lru_cache_options_set_num_shard_bits(cacheOptions, CacheShardBits);
        var cache = native.rocksdb_cache_create_lru_opts(cacheOptions);
        native.rocksdb_lru_cache_options_destroy(cacheOptions);
        native.rocksdb_block_based_options_set_block_cache(tables.Handle, cache);
        // Log files are recycled, because appending to a file costs an extra file system commit per sync and overwriting does
        // not.
        //
        // A recycled log contains old batches after the new ones, so replay cannot distinguish an incomplete, unacknowledged
        // batch from a corrupt one. Replay stops at either and discards the rest. The sync marker file detects whether a synced
        // batch was lost this way.
        //
        // Replayed batches are flushed to a synced table file before the open completes, because a killed process may have left
        // the log unsynced.
        var database = new DbOptions()
            .SetCreateIfMissing(createIfMissing)
            .SetParanoidChecks(true)
            .SetWalRecoveryMode(RocksDbSharp.Recovery.PointInTime)
            .SetRecycleLogFileNum(1)
            .SetBlockBasedTableFactory(tables)
            .SetCompression(Compression.Lz4)
            .SetWriteBufferSize((ulong)options.EffectiveWriteBufferBytes)
            .SetMaxWriteBufferNumber(2)
            .SetTargetFileSizeBase((ulong)options.MaxCompactionBytes / FilesPerCompaction)
            .SetMaxBytesForLevelBase((ulong)options.MaxCompactionBytes)
            .SetMaxOpenFiles(OpenFiles.StoreLimit)
            .SetTableCacheNumShardbits(CacheShardBits)
            .SetMaxLogFileSize(1 << 20)
            .SetKeepLogFileNum(4);
        // One job flushes, and the others compact.
        native.rocksdb_options_set_max_background_jobs(database.Handle, 1 + options.ParallelCompactions);
        // By default, one small file of deletes can overlap the whole last level, and a full disk has no space to merge them.
        native.rocksdb_options_set_max_compaction_bytes(database.Handle, (ulong)options.MaxCompactionBytes);
        // Enable a Bloom filter for the write buffer (memtable). Most keys are not in the buffer, and without the filter,
        // searching for them takes a quarter of the read time.
        native.rocksdb_options_set_memtable_prefix_bloom_size_ratio(database.Handle, MemtableBloomRatio);
        native.rocksdb_options_set_memtable_whole_key_filtering(database.Handle, 1);
        native.rocksdb_options_set_enable_blob_files(database.Handle, 1);
        native.rocksdb_options_set_min_blob_size(database.Handle, MinBlobBytes);
        native.rocksdb_options_set_blob_compression_type(database.Handle, (int)Compression.Lz4);
        native.rocksdb_options_set_blob_file_size(database.Handle, BlobFileBytes);
        native.rocksdb_options_set_enable_blob_gc(database.Handle, 1);
        // An age cutoff of 0 disables blob garbage collection until BlobCollector raises the cutoff.
        native.rocksdb_options_set_blob_gc_age_cutoff(database.Handle, 0);
        native.rocksdb_options_set_blob_gc_force_threshold(database.Handle, 0);
        native.rocksdb_options_set_blob_cache(database.Handle, cache);
        native.rocksdb_cache_destroy(cache); // The options keep their own references to the cache.
        // Use a fixed host ID, because RocksDB would otherwise write the machine's host name into each table file.
        native.rocksdb_options_set_db_host_id(database.Handle, "firecloud\0"u8.ToArray());
        native.rocksdb_options_set_avoid_flush_during_recovery(database.Handle, 0);
        native.rocksdb_options_set_track_and_verify_wals_in_manifest(database.Handle, 1);
        native.rocksdb_options_add_compact_on_deletion_collector_factory_del_ratio(
            database.Handle,
            DeletionWindow,
            (nuint)(DeletionWindow * DeletionRatio),
            DeletionRatio
        );
        if (options.CompactionBytesPerSecond > 0)
        {
            var limiter = native.rocksdb_ratelimiter_create(options.CompactionBytesPerSecond, RefillMicroseconds, Fairness);
            native.rocksdb_options_set_ratelimiter(database.Handle, limiter);
            // The database options keep their own reference to the rate limiter.
            native.rocksdb_ratelimiter_destroy(limiter);
        }
        return database;
    }
}
