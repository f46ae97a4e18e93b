namespace Firecloud.Lab.Runs;

/// <summary>Repeats a scenario that stalls of the machine have spoiled.</summary>
internal static class ScenarioRepeater
{
    public const int MaxAttempts = 3;

    /// <summary>Returns the result of the first attempt that is not spoiled, or that of the last attempt.</summary>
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
