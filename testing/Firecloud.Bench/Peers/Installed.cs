using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>A program that has to be installed for a measurement.</summary>
/// <param name="Program">As it is called.</param>
/// <param name="Package">That brings it.</param>
/// <param name="FromNuGet">A tool of .NET, not a package of Debian's.</param>
internal sealed record Installed(string Program, string Package, bool FromNuGet = false)
{
    private string How => FromNuGet ? $"dotnet tool install --global {Package}" : $"RUNLEVEL=1 apt-get install {Package}";

    /// <summary>Leaves out what can't be measured here, and says what would install it.</summary>
    /// <param name="all">What is to be measured.</param>
    /// <param name="needs">What has to be installed for one; nulls count for nothing.</param>
    /// <exception cref="SetupException">Nothing is left.</exception>
    public static T[] Choose<T>(IReadOnlyCollection<T> all, Func<T, IEnumerable<Installed?>> needs)
    {
        var missing = all.SelectMany(needs).OfType<Installed>().Where(i => !Command.IsInstalled(i.Program)).ToHashSet();
        var lines = missing.Select(i => $"{i.Program} is not installed, and what needs it not measured ({i.How}).");
        T[] here = [.. all.Where(a => !needs(a).OfType<Installed>().Any(missing.Contains))];
        if (here.Length == 0)
            throw new SetupException(string.Join('\n', lines));
        foreach (var line in lines)
            Console.WriteLine(line);
        return here;
    }
}
