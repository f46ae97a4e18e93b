// One state of the model, stored as an array of 64-bit words. Layout.cs defines the meaning of each word.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class State(Layout layout)
{
    private readonly int _replicaSize = layout.ReplicaSize;
    private readonly int _owners = layout.Owners;
    private readonly int _calls = layout.Calls;
    private readonly int _attemptsOffset = layout.Attempts;
    private readonly int _globals = layout.Globals;
    private readonly int _messages = layout.Messages;
    private readonly int _linearizations = layout.Linearizations;

    public readonly long[] Words = new long[layout.Size];

    public ref long Replica(int replica, int field) => ref Words[replica * _replicaSize + field];

    public ref long Owner(int coordinator, int field) => ref Words[_owners + coordinator * OwnerField.Size + field];

    public ref long Call(int call, int field) => ref Words[_calls + call * CallField.Size + field];

    public ref long Attempt(int attemptIndex, int field) => ref Words[_attemptsOffset + attemptIndex * AttemptField.Size + field];

    public ref long Global(int field) => ref Words[_globals + field];

    /// <summary>Returns a reference to the packed record of an in-flight Accept request.</summary>
    public ref long Message(int message) => ref Words[_messages + 2 * message];

    public ref long Flags(int message) => ref Words[_messages + 2 * message + 1];

    public ref long Linearization(int number) => ref Words[_linearizations + number];

    public int Messages => (int)Words[_globals + GlobalField.Messages];

    public int Linearizations => (int)Words[_globals + GlobalField.Linearizations];

    /// <summary>
    /// Gets the encoded state up to the last in-flight message. Later message slots are excluded, because they hold data of other
    /// states.
    /// </summary>
    public Span<long> Body => Words.AsSpan(0, _messages + 2 * Messages);

    public Span<long> History => Words.AsSpan(_linearizations, Linearizations);

    public void ClearAttempt(int attemptIndex) =>
        Array.Clear(Words, _attemptsOffset + attemptIndex * AttemptField.Size, AttemptField.Size);

    public void ClearOwner(int coordinator) => Array.Clear(Words, _owners + coordinator * OwnerField.Size, OwnerField.Size);

    /// <summary>
    /// Clears the fields of a call that only retries need, such as the attempt count and the ballot of the first attempt.
    /// </summary>
    public void ClearRetryState(int call) =>
        Array.Clear(Words, _calls + call * CallField.Size + CallField.Attempt, CallField.Size - CallField.Attempt);

    public void CopyFrom(State other)
    {
        other.Body.CopyTo(Words);
        other.History.CopyTo(Words.AsSpan(_linearizations));
    }

    /// <summary>Returns the 64-bit hash that identifies this state in <see cref="VisitedStates"/>.</summary>
    public ulong Hash() => Hash(Body, History);

    /// <summary>Returns the 64-bit hash of two sequences of words.</summary>
    public static ulong Hash(ReadOnlySpan<long> first, ReadOnlySpan<long> second)
    {
        var hash = 0x9E3779B97F4A7C15;
        foreach (var word in first)
            hash = Mix(hash, (ulong)word);
        foreach (var word in second)
            hash = Mix(hash, (ulong)word);
        hash ^= hash >> 29;
        hash *= 0xBF58476D1CE4E5B9;
        return hash ^ hash >> 32;
    }

    private static ulong Mix(ulong hash, ulong word)
    {
        var high = Math.BigMul(hash ^ word, 0xD6E8FEB86659FD93, out ulong low);
        return (high ^ low) + 0x9E3779B97F4A7C15;
    }
}
