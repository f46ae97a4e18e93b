using System.Reflection;
using System.Xml.Linq;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Tests;

/// <summary>
/// A project that ships to users. The projects are discovered on disk, so that the convention tests also cover a new project.
/// </summary>
internal sealed class ProductProject
{
    private readonly XDocument _file;

    private ProductProject(string path)
    {
        _file = XDocument.Load(path);
        Name = Path.GetFileNameWithoutExtension(path);
        Location = Path.GetDirectoryName(path)!;
    }

    public static IReadOnlyList<ProductProject> All { get; } =
    [
        .. Directory
            .GetDirectories(Command.Root, "Firecloud.*")
            .Where(directory => !directory.EndsWith("Tests", StringComparison.Ordinal))
            .Concat(Directory.GetDirectories(Path.Combine(Command.Root, "integrations")))
            .SelectMany(directory => Directory.GetFiles(directory, "*.csproj"))
            .Order(StringComparer.Ordinal)
            .Select(path => new ProductProject(path)),
    ];

    public string Name { get; }

    /// <summary>Gets the full path of the project's directory.</summary>
    public string Location { get; }

    public string RootNamespace => _file.Descendants("RootNamespace").SingleOrDefault()?.Value ?? Name;

    /// <summary>
    /// Gets a value indicating whether the tests can load the project's assembly. Projects that cannot be loaded are tested
    /// through their build output.
    /// </summary>
    public bool HasAssembly => Name is not ("lib739kv" or "Firecloud.Aspire.Hosting");

    /// <summary>Gets the names of the projects that the project file references directly.</summary>
    public IEnumerable<string> ProjectReferences =>
        _file.Descendants("ProjectReference").Select(r => Path.GetFileNameWithoutExtension(r.Attribute("Include")!.Value));

    /// <summary>Gets the paths of the C# files, relative to <see cref="Location"/> and separated by slashes.</summary>
    public IEnumerable<string> SourceFiles =>
        Directory
            .EnumerateFiles(Location, "*.cs", SearchOption.AllDirectories)
            .Select(file => Path.GetRelativePath(Location, file).Replace('\\', '/'))
            .Where(file => file.Split('/')[0] is not ("bin" or "obj"));

    public static ProductProject Get(string name) => All.Single(project => project.Name == name);

    public Assembly LoadAssembly() => Assembly.Load(Name);

    public string ReadFile(string relativePath) => File.ReadAllText(Path.Combine(Location, relativePath));
}
