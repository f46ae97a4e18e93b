namespace Firecloud.Lab.Runs;

/// <summary>Repeats a scenario that missed a latency target only because the test machine stalled.</summary>
internal static class ScenarioRepeater
{
    public const int MaxAttempts = 3;

    /// <summary>
    /// Runs the scenario until an attempt is valid despite any machine stalls or the attempt limit is reached, and returns the
    /// last result.
    /// </summary>
    /// <param name="runAttempt">Runs the attempt with the given number, which starts at 1.</param>
    public static async Task<ScenarioResult> RunAsync(Func<int, Task<ScenarioResult>> runAttempt)
    {
        var spoiled = new List<string>();
        for (var attempt = 1; ; attempt++)
        {
            var result = await runAttempt(attempt);
            if (result.IsSpoiled)
                spoiled.Add($"attempt {attempt}: {string.Join("; ", result.MissedTargets)}; {result.DescribeStalls()}");
            if (!result.IsSpoiled || attempt == MaxAttempts)
                return result with { SpoiledAttempts = spoiled };
        }
    }
}
