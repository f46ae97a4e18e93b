using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Peers;

/// <summary>An external program that a benchmark requires.</summary>
/// <param name="Program">The name of the executable.</param>
/// <param name="Package">The package that provides the program.</param>
/// <param name="FromNuGet">True if the package is a .NET tool, or false if it is a Debian package.</param>
internal sealed record ExternalProgram(string Program, string Package, bool FromNuGet = false)
{
    private string InstallCommand =>
        FromNuGet ? $"dotnet tool install --global {Package}" : $"RUNLEVEL=1 apt-get install {Package}";

    /// <summary>
    /// Filters out the benchmarks whose required programs are missing, and prints the commands that install those programs.
    /// </summary>
    /// <param name="all">The requested benchmarks.</param>
    /// <param name="getRequirements">
    /// A function that returns the programs that a benchmark requires. Null entries are ignored.
    /// </param>
    /// <exception cref="SetupException">None of the benchmarks can run.</exception>
    public static T[] FilterRunnable<T>(IReadOnlyCollection<T> all, Func<T, IEnumerable<ExternalProgram?>> getRequirements)
    {
        var missing = all.SelectMany(getRequirements)
            .OfType<ExternalProgram>()
            .Where(i => !Command.IsInstalled(i.Program))
            .ToHashSet();
        var lines = missing.Select(i =>
            $"{i.Program} is not installed, so the benchmarks that need it are skipped. To install it, run: {i.InstallCommand}"
        );
        T[] runnable = [.. all.Where(a => !getRequirements(a).OfType<ExternalProgram>().Any(missing.Contains))];
        if (runnable.Length == 0)
            throw new SetupException(string.Join('\n', lines));
        foreach (var line in lines)
            Console.WriteLine(line);
        return runnable;
    }
}
