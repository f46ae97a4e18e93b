// PackedRecord.cs - a record of the model in 64 bits:
// version 8 | value 3 | heard 1 | two ids of 15: call + 1 in 3, version 8, result 4 | forgotten 8 | in answers: dropped 8, bit 63
// answered.
namespace Firecloud.Simulator.Explorer;

internal static class PackedRecord
{
    public const long Heard = 1L << 11;
    public const long Answered = 1L << 63;

    /// <summary>What makes two records the same.</summary>
    public const long Content = (1L << DroppedAt) - 1 & ~Heard;

    private const int ForgottenAt = 42;
    private const int DroppedAt = 50;

    /// <summary>Ballot * 8 + sequence; 0: none.</summary>
    public static int Version(long record) => (int)(record & 255);

    /// <summary>Its version's.</summary>
    public static int Ballot(long record) => (int)(record >> 3 & 31);

    /// <summary>The number of the call that wrote it, from 1; 0: deleted.</summary>
    public static int Value(long record) => (int)(record >> 8 & 7);

    public static bool IsTombstone(long record) => Version(record) != 0 && Value(record) == 0;

    public static bool IsHeard(long record) => (record & Heard) != 0;

    public static int Forgotten(long record) => (int)(record >> ForgottenAt & 255);

    public static int Dropped(long answer) => (int)(answer >> DroppedAt & 255);

    public static long WithDropped(long answer, long dropped) => answer | dropped << DroppedAt;

    /// <summary>One of its last writers; 0: none.</summary>
    public static int Writer(long record, int number) => (int)(record >> 12 + 15 * number & 0x7fff);

    public static int CallOf(int writer) => (writer & 7) - 1;

    public static int VersionOf(int writer) => writer >> 3 & 255;

    public static int ResultOf(int writer) => writer >> 11;

    public static long Make(int version, int value, int firstWriter = 0, int secondWriter = 0, int forgotten = 0) =>
        (uint)version | (long)value << 8 | (long)firstWriter << 12 | (long)secondWriter << 27 | (long)forgotten << ForgottenAt;

    /// <summary>The same under a new version.</summary>
    public static long Rewritten(long record, int version) => record & Content & ~255L | (uint)version;

    /// <summary>
    /// What a call leaves on a record that it knows: the ids are carried on, the oldest beyond the limit is forgotten.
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

    /// <summary>What a blind write leaves.</summary>
    public static long Blind(int version, int value, int call, int idsKept, bool forgets) =>
        idsKept == 0 ? Make(version, value) : Make(version, value, call + 1 | version << 3, 0, forgets ? version - 1 : 0);
}
