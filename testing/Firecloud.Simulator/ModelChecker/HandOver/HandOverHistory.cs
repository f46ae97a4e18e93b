namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>Defines the effect of each call, and checks that the results of the calls are linearizable.</summary>
internal static class HandOverHistory
{
    /// <summary>
    /// A wildcard that matches any result. It is used when a retry finds that its first attempt was already applied.
    /// </summary>
    public const byte AnyResult = byte.MaxValue;

    /// <summary>Returns the new value of the key and the result of a call. The value 0 means that the key is absent.</summary>
    public static (byte Value, byte Result) Apply(char kind, int call, byte value) =>
        kind switch
        {
            'p' => ((byte)(10 * (call + 1)), 0),
            'i' => ((byte)(value + 1), (byte)(value + 1)),
            'd' => (0, value),
            _ => (value, value),
        };

    /// <summary>
    /// Returns true if a valid sequential order exists that contains every completed call and any subset of the other started
    /// calls.
    /// </summary>
    public static bool IsLinearizable(HandOverScope scope, in HandOverState state) =>
        CanContinue(scope.Calls, state, applied: 0, value: scope.HasValue ? (byte)1 : (byte)0);

    private static bool CanContinue(HandOverCall[] calls, in HandOverState state, int applied, byte value)
    {
        var isComplete = true;
        for (var i = 0; i < calls.Length; i++)
        {
            var call = state.Calls[i];
            if (call.Status == CallStatus.NotStarted || (applied & (1 << i)) != 0)
                continue;
            isComplete &= call.Status != CallStatus.Done;
            var (next, result) = Apply(calls[i].Kind, i, value);
            var fits = call.Status != CallStatus.Done || call.Result == AnyResult || call.Result == result;
            if (fits && (call.Predecessors & ~applied) == 0 && CanContinue(calls, state, applied | (1 << i), next))
                return true;
        }
        return isComplete;
    }
}
