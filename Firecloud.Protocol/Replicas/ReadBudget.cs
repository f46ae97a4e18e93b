namespace Firecloud.Protocol.Replicas;

/// <summary>Limits the random reads of one step of anti-entropy, each of which may wait for the disk.</summary>
internal struct ReadBudget
{
    public const int MaxReads = 32;

    private const int MaxValueBytes = 1 << 20;

    private int _reads;
    private long _valueBytes;

    public readonly bool IsSpent => _reads >= MaxReads || _valueBytes >= MaxValueBytes;

    public void CountRead(int valueBytes)
    {
        _reads++;
        _valueBytes += valueBytes;
    }
}
