using System.Reflection;
using System.Runtime.Loader;
using System.Security;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Safety;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Simulator.Mutation;

/// <summary>
/// Builds and loads a copy of <c>Firecloud.Protocol</c> with the patches of all mutants. Each patch takes effect only while its
/// mutant is selected, so one build serves all of them (mutant schemata, Untch et al. 1993).
/// </summary>
internal static class PatchedProtocol
{
    private const string Project = "Firecloud.Protocol";

    private const string MutationSource = """
        internal static class Mutation
        {
            [ThreadStatic] public static string? Selected;
            [ThreadStatic] private static Dictionary<object, ulong>? _seen;

            public static void Select(string? name) => (Selected, _seen) = (name, new(ReferenceEqualityComparer.Instance));

            // Returns true once per object and run, for patches that need state.
            public static bool IsNew(object value) => _seen!.TryAdd(value, 0);

            // Returns the number that was first passed with an object.
            public static ulong GetFirst(object key, ulong number) => _seen!.TryAdd(key, number) ? number : _seen[key];
        }
        """;

    private static readonly Action<string?>? Select = typeof(Rules)
        .Assembly.GetType("Mutation")
        ?.GetMethod("Select")!
        .CreateDelegate<Action<string?>>();

    private static readonly Lazy<PatchedContext> Context = new(Build);

    /// <summary>Gets a value indicating whether the calling code runs against the patched protocol assembly.</summary>
    public static bool IsCurrent => Select is not null;

    /// <summary>Calls a static method against the patched copy of the protocol assembly, which is built on first use.</summary>
    /// <remarks>The arguments and the result must not have Firecloud types, because the copy has its own types.</remarks>
    public static object? Invoke(Delegate method, params object[] arguments) =>
        Context
            .Value.LoadFromAssemblyName(method.Method.Module.Assembly.GetName())
            .ManifestModule.ResolveMethod(method.Method.MetadataToken)!
            .Invoke(null, BindingFlags.DoNotWrapExceptions, null, arguments, null);

    /// <summary>Calls a function while a mutant is selected on the current thread.</summary>
    public static T WithMutant<T>(string name, Func<T> function)
    {
        if (Select is null)
            throw new InvalidOperationException($"The mutant {name} has patches. Run it inside PatchedProtocol.Invoke.");
        Select(name);
        try
        {
            return function();
        }
        finally
        {
            Select(null);
        }
    }

    /// <summary>Returns the text of the project's source files, by their paths relative to the repository.</summary>
    public static Dictionary<string, string> ReadSources() =>
        Directory
            .EnumerateFiles(Path.Combine(Command.Root, Project), "*.cs", SearchOption.AllDirectories)
            .Select(file => Path.GetRelativePath(Command.Root, file))
            .Where(path => path.Split(Path.DirectorySeparatorChar)[1] is not ("bin" or "obj"))
            .ToDictionary(path => path, path => File.ReadAllText(Path.Combine(Command.Root, path)));

    private static Dictionary<string, string> CreatePatchedProject()
    {
        var files = ReadSources();
        var insertions = Mutant.All.SelectMany(mutant =>
            mutant.Patches.SelectMany(patch => patch.GetInsertions(files, $"Mutation.Selected == \"{mutant.Name}\""))
        );
        foreach (var (path, index, text) in insertions.OrderByDescending(insertion => insertion.Index).ToList())
            files[path] = files[path].Insert(index, text);
        files[$"{Project}/Mutation.cs"] = MutationSource;
        string[] buildFiles = ["global.json", "Directory.Build.props", "Directory.Build.targets", "Directory.Packages.props"];
        foreach (var path in buildFiles.Append($"{Project}/{Project}.csproj"))
            files[path] = File.ReadAllText(Path.Combine(Command.Root, path));
        // Only the protocol is compiled again.
        files[$"{Project}/{Project}.csproj"] = files[$"{Project}/{Project}.csproj"]
            .Replace(
                """<ProjectReference Include="../Firecloud.Common/Firecloud.Common.csproj" />""",
                $"""<Reference Include="{SecurityElement.Escape(typeof(Invariant).Assembly.Location)}" />""",
                StringComparison.Ordinal
            );
        return files;
    }

    private static PatchedContext Build()
    {
        var root = Directory.CreateTempSubdirectory("firecloud-mutants-").FullName;
        try
        {
            foreach (var (path, text) in CreatePatchedProject())
            {
                Directory.CreateDirectory(Path.GetDirectoryName(Path.Combine(root, path))!);
                File.WriteAllText(Path.Combine(root, path), text);
            }
            const string Properties = "-p:IsPackable=false;RunAnalyzers=false;TreatWarningsAsErrors=false;NuGetAudit=false";
            var output = Path.Combine(root, "output");
            var build = Command.Run(
                Command.Program("dotnet", "build", Path.Combine(root, Project), "-o", output, "-nodeReuse:false", Properties)
            );
            if (build.ExitCode != 0)
                throw new InvalidOperationException($"The patches in PatchedMutants.cs do not compile: {build}");
            using var assembly = File.OpenRead(Path.Combine(output, $"{Project}.dll"));
            using var symbols = File.OpenRead(Path.Combine(output, $"{Project}.pdb"));
            var context = new PatchedContext();
            context.LoadFromStream(assembly, symbols);
            return context;
        }
        finally
        {
            Directory.Delete(root, recursive: true);
        }
    }

    // Loads the other Firecloud assemblies a second time, so that they bind to the patched copy.
    private sealed class PatchedContext : AssemblyLoadContext
    {
        protected override Assembly? Load(AssemblyName assemblyName) =>
            assemblyName.Name!.StartsWith("Firecloud.", StringComparison.Ordinal)
                ? LoadFromAssemblyPath(Path.Combine(AppContext.BaseDirectory, $"{assemblyName.Name}.dll"))
                : null;
    }
}
