// Packs a record of the model into 64 bits. From the lowest bit: the version (8 bits), the value (3), the unaccepted flag (1),
// two deduplication entries (15 each) and the deduplication watermark (8). A deduplication entry consists of the call index plus
// one (3 bits), the version (8) and the result (4).
//
// A response also contains the replica's purge watermark (8 bits) and sets bit 63.
namespace Firecloud.Simulator.Explorer;

internal static class PackedRecord
{
    public const long Heard = 1L << 11;
    public const long Answered = 1L << 63;

    /// <summary>The mask of the bits that are compared to determine whether two records are equal.</summary>
    public const long Content = (1L << DroppedAt) - 1 & ~Heard;

    private const int ForgottenAt = 42;
    private const int DroppedAt = 50;

    /// <summary>Returns the record's version, encoded as ballot * 8 + sequence, or 0 if there is no record.</summary>
    public static int Version(long record) => (int)(record & 255);

    /// <summary>Returns the ballot number of the record's version.</summary>
    public static int Ballot(long record) => (int)(record >> 3 & 31);

    /// <summary>
    /// Returns the record's value, which is the one-based number of the call that wrote it, or 0 for a tombstone.
    /// </summary>
    public static int Value(long record) => (int)(record >> 8 & 7);

    public static bool IsTombstone(long record) => Version(record) != 0 && Value(record) == 0;

    public static bool IsHeard(long record) => (record & Heard) != 0;

    public static int Forgotten(long record) => (int)(record >> ForgottenAt & 255);

    public static int Dropped(long answer) => (int)(answer >> DroppedAt & 255);

    public static long WithDropped(long answer, long dropped) => answer | dropped << DroppedAt;

    /// <summary>Returns the record's deduplication entry at the given index, or 0 if that entry is empty.</summary>
    public static int Writer(long record, int number) => (int)(record >> 12 + 15 * number & 0x7fff);

    public static int CallOf(int writer) => (writer & 7) - 1;

    public static int VersionOf(int writer) => writer >> 3 & 255;

    public static int ResultOf(int writer) => writer >> 11;

    public static long Make(int version, int value, int firstWriter = 0, int secondWriter = 0, int forgotten = 0) =>
        (uint)version | (long)value << 8 | (long)firstWriter << 12 | (long)secondWriter << 27 | (long)forgotten << ForgottenAt;

    /// <summary>Returns a copy of the record with a new version.</summary>
    public static long Rewritten(long record, int version) => record & Content & ~255L | (uint)version;

    /// <summary>
    /// Returns the record that a call writes on top of a known record. The deduplication entries are carried over, and the oldest
    /// entry is evicted if the list is full.
    /// </summary>
    public static long After(long old, int version, int value, int call, int result, int idsKept)
    {
        if (idsKept == 0)
            return Make(version, value);
        var (mine, first, second, forgotten) = (
            call + 1 | version << 3 | result << 11,
            Writer(old, 0),
            Writer(old, 1),
            Forgotten(old)
        );
        if (idsKept == 1)
            return Make(version, value, mine, 0, Math.Max(forgotten, VersionOf(first)));
        if (first == 0)
            return Make(version, value, mine, 0, forgotten);
        if (second == 0)
            return Make(version, value, first, mine, forgotten);
        return Make(version, value, second, mine, Math.Max(forgotten, VersionOf(first)));
    }

    /// <summary>Returns the record that a blind write creates without reading the previous record.</summary>
    public static long Blind(int version, int value, int call, int idsKept, bool forgets) =>
        idsKept == 0 ? Make(version, value) : Make(version, value, call + 1 | version << 3, 0, forgets ? version - 1 : 0);
}
