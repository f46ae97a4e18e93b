// Packs a record of the model into 64 bits. The fields are, starting from the lowest bit, the version (8 bits), the value (3), a
// flag for records copied by repair or recovery (1), two deduplication entries (15 each) and the version up to which such
// entries may be missing (8).
//
// A deduplication entry consists of the one-based call number (3 bits), the version (8) and the result (4).
//
// A response also contains the highest tombstone version that the replica has purged (8 bits), and sets bit 63.
namespace Firecloud.Simulator.ModelChecker;

internal static class PackedRecord
{
    public const long UnacceptedFlag = 1L << 11;
    public const long RespondedFlag = 1L << 63;

    /// <summary>The mask of the bits that are compared to determine whether two records are equal.</summary>
    public const long ContentMask = (1L << PurgeWatermarkShift) - 1 & ~UnacceptedFlag;

    private const int DedupWatermarkShift = 42;
    private const int PurgeWatermarkShift = 50;

    /// <summary>Returns the record's version, encoded as ballot * 8 + sequence, or 0 if there is no record.</summary>
    public static int Version(long record) => (int)(record & 255);

    /// <summary>Returns the ballot number of the record's version.</summary>
    public static int Ballot(long record) => (int)(record >> 3 & 31);

    /// <summary>
    /// Returns the record's value, which is the one-based number of the call that wrote it, or 0 for a tombstone.
    /// </summary>
    public static int Value(long record) => (int)(record >> 8 & 7);

    public static bool IsTombstone(long record) => Version(record) != 0 && Value(record) == 0;

    public static bool IsUnaccepted(long record) => (record & UnacceptedFlag) != 0;

    public static int DedupWatermark(long record) => (int)(record >> DedupWatermarkShift & 255);

    public static int PurgeWatermark(long response) => (int)(response >> PurgeWatermarkShift & 255);

    public static long WithPurgeWatermark(long response, long purgeWatermark) => response | purgeWatermark << PurgeWatermarkShift;

    /// <summary>Returns the record's deduplication entry at the given index, or 0 if that entry is empty.</summary>
    public static int DedupEntry(long record, int number) => (int)(record >> 12 + 15 * number & 0x7fff);

    public static int CallOf(int entry) => (entry & 7) - 1;

    public static int VersionOf(int entry) => entry >> 3 & 255;

    public static int ResultOf(int entry) => entry >> 11;

    public static long Create(int version, int value, int firstEntry = 0, int secondEntry = 0, int dedupWatermark = 0) =>
        (uint)version
        | (long)value << 8
        | (long)firstEntry << 12
        | (long)secondEntry << 27
        | (long)dedupWatermark << DedupWatermarkShift;

    /// <summary>Returns a copy of the record with a new version.</summary>
    public static long WithVersion(long record, int version) => record & ContentMask & ~255L | (uint)version;

    /// <summary>
    /// Returns the record that a call writes to replace <c>old</c>. The new record inherits the deduplication list of <c>old</c>,
    /// without the oldest entry if the list is full.
    /// </summary>
    public static long CreateSuccessor(long old, int version, int value, int call, int result, int dedupCapacity)
    {
        if (dedupCapacity == 0)
            return Create(version, value);
        var (newEntry, first, second, dedupWatermark) = (
            call + 1 | version << 3 | result << 11,
            DedupEntry(old, 0),
            DedupEntry(old, 1),
            DedupWatermark(old)
        );
        if (dedupCapacity == 1)
            return Create(version, value, newEntry, 0, Math.Max(dedupWatermark, VersionOf(first)));
        if (first == 0)
            return Create(version, value, newEntry, 0, dedupWatermark);
        if (second == 0)
            return Create(version, value, first, newEntry, dedupWatermark);
        return Create(version, value, second, newEntry, Math.Max(dedupWatermark, VersionOf(first)));
    }

    /// <summary>Returns the record that a blind write creates without reading the previous record.</summary>
    public static long CreateBlind(int version, int value, int call, int dedupCapacity, bool setsDedupWatermark) =>
        dedupCapacity == 0
            ? Create(version, value)
            : Create(version, value, call + 1 | version << 3, 0, setsDedupWatermark ? version - 1 : 0);
}
