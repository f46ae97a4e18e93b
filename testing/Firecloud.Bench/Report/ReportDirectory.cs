using System.CommandLine;
using System.Globalization;

namespace Firecloud.Bench.Report;

/// <summary>
/// Writes result files and plots, and updates the generated sections of the benchmarks page. Each section lies between "begin
/// NAME" and "end NAME" comments. The page is left unchanged if a custom output directory is given.
/// </summary>
internal sealed class ReportDirectory(string? customDirectory)
{
    public const string Page = "docs/benchmarks/results.md";

    private const string Default = "docs/benchmarks/data";

    private readonly string _directory = customDirectory ?? Default;

    public static Option<string?> CreateOption() =>
        new("--out") { Description = $"Directory for result files and plots. If set, {Default} and {Page} are not updated." };

    /// <summary>Gets the Git commit that is being measured.</summary>
    public static string Commit => Environment.GetEnvironmentVariable("FIRECLOUD_COMMIT") ?? "unknown";

    /// <summary>Gets a one-line description of the commit, the date and the machine.</summary>
    public static string Machine
    {
        get
        {
            var cpu = File.ReadLines("/proc/cpuinfo")
                .FirstOrDefault(l => l.StartsWith("model name", StringComparison.Ordinal))
                ?.Split(':', 2)[1]
                .Trim()
                ?? "unknown CPU";
            return string.Create(
                CultureInfo.InvariantCulture,
                $"commit {Commit}, {DateTime.UtcNow:yyyy-MM-dd}, {cpu}, {Environment.ProcessorCount} cores, {Environment.OSVersion.VersionString}"
            );
        }
    }

    /// <summary>Writes a file to the output directory.</summary>
    public void Write(string name, string text) =>
        File.WriteAllText(Path.Combine(Directory.CreateDirectory(_directory).FullName, name), text);

    /// <summary>Returns the contents of a file in the output directory, or null if the file does not exist.</summary>
    public string? Read(string name) =>
        Path.Combine(_directory, name) is var file && File.Exists(file) ? File.ReadAllText(file) : null;

    /// <summary>Returns the path of an output file relative to the benchmarks page.</summary>
    public string GetRelativeLink(string name) =>
        Path.GetRelativePath(Path.GetDirectoryName(Path.GetFullPath(Page))!, Path.Combine(_directory, name)).Replace('\\', '/');

    /// <summary>Replaces a named section of a Markdown page, if the page and the section exist.</summary>
    public void UpdatePageSection(string name, string text, string page = Page)
    {
        if (customDirectory is not null)
            return;
        if (File.Exists(page) && ReplaceSection(File.ReadAllText(page), name, text) is { } replaced)
            File.WriteAllText(page, replaced);
        else
            Console.WriteLine($"{page} has no section markers for '{name}', so only the result files were written.");
    }

    /// <summary>Returns the page with a named section replaced, or null if the page has no markers for that section.</summary>
    public static string? ReplaceSection(string page, string name, string text) =>
        FindSection(page, name) is { } section ? page[..section.Start] + text + page[section.End..] : null;

    /// <summary>
    /// Returns the range of the text between the markers of a named section, or null if the page has no such markers.
    /// </summary>
    public static Range? FindSection(string page, string name)
    {
        var (begin, end) = ($"<!-- begin {name} -->\n", $"<!-- end {name} -->");
        var from = page.IndexOf(begin, StringComparison.Ordinal);
        var to = page.IndexOf(end, StringComparison.Ordinal);
        return from < 0 || to < from ? null : (from + begin.Length)..to;
    }
}
