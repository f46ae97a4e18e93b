// The sync marker is a file outside the RocksDB log that records the number of the last synced batch.
//
// RocksDB tolerates a log that ends in the middle of a batch, because a crash leaves such a log. A log that lost synced data or
// has a flipped bit near its end looks the same, but using it would lose acknowledged writes. A store whose last batch is below
// the marker is therefore treated as corrupt.
//
// The file has two slots, each in its own 4096-byte page. A slot holds the batch number (8 bytes, little-endian) and the 64-bit
// XXH3 hash of those bytes. Batches alternate between the slots, so that a torn write leaves the other slot intact. The store is
// corrupt if both slots are invalid.
//
// The marker is written after each batch is synced but is not synced itself. The marker is exact after a process crash and may
// lag after a power loss, which only weakens the check.
using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Common.Files;
using Firecloud.Common.Primitives;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Storage;

internal sealed class SyncMarker : IDisposable
{
    public const string FileName = "synced";
    public const string TemporaryFileName = "synced.new";

    private const int SlotBytes = 16;
    private const int PageBytes = 4096;

    private readonly FileStream _stream;
    private readonly SafeFileHandle _file;

    private SyncMarker(string path)
    {
        _file = File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite | FileShare.Delete);
        _stream = new FileStream(_file, FileAccess.ReadWrite, bufferSize: 0);
        Number = ReadHighestBatch(path);
    }

    /// <summary>Gets the number of the last batch that is known to be synced, or 0 if there is none.</summary>
    public ulong Number { get; private set; }

    /// <summary>Opens the sync marker file in a data directory, or returns null if the file does not exist.</summary>
    /// <exception cref="StoreCorruptedException">Both copies of the batch number in the file are corrupt.</exception>
    public static SyncMarker? Open(string directory)
    {
        var path = Path.Combine(directory, FileName);
        return File.Exists(path) ? new SyncMarker(path) : null;
    }

    /// <summary>Atomically creates the sync marker file for a new store.</summary>
    public static SyncMarker Create(string directory)
    {
        var path = Path.Combine(directory, FileName);
        var temporaryPath = Path.Combine(directory, TemporaryFileName);
        DurableFiles.Write(temporaryPath, [.. EncodeSlot(0), .. new byte[PageBytes - SlotBytes], .. EncodeSlot(0)]);
        File.Move(temporaryPath, path, overwrite: true);
        return new SyncMarker(path);
    }

    /// <summary>Records that a batch has been synced.</summary>
    /// <param name="number">The batch number, which must be greater than the previously recorded number.</param>
    public void Write(ulong number)
    {
        Invariant.That(number > Number);
        RandomAccess.Write(_file, EncodeSlot(number), GetSlotOffset(number));
        Number = number;
    }

    /// <summary>Rewrites the current number and syncs the file, which shows whether the disk responds.</summary>
    public void ProbeDisk()
    {
        RandomAccess.Write(_file, EncodeSlot(Number), GetSlotOffset(Number));
        DurableFiles.Sync(_stream);
    }

    public void Dispose() => _stream.Dispose();

    private static long GetSlotOffset(ulong number) => (long)(number % 2) * PageBytes;

    private static byte[] EncodeSlot(ulong number)
    {
        var slot = new byte[SlotBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(slot, number);
        BinaryPrimitives.WriteUInt64LittleEndian(slot.AsSpan(8), XxHash3.HashToUInt64(slot.AsSpan(0, 8)));
        return slot;
    }

    private ulong ReadHighestBatch(string path)
    {
        var slot = new byte[SlotBytes];
        ulong? highest = null;
        for (var page = 0; page < 2; page++)
        {
            if (RandomAccess.Read(_file, slot, page * PageBytes) != SlotBytes)
                continue;
            var number = BinaryPrimitives.ReadUInt64LittleEndian(slot);
            if (EncodeSlot(number).AsSpan().SequenceEqual(slot) && !(highest > number))
                highest = number;
        }
        if (highest is { } found)
            return found;
        _file.Dispose();
        throw new StoreCorruptedException(
            $"Both slots of the sync marker file {path} are corrupt, so the last synced batch is unknown."
        );
    }
}
