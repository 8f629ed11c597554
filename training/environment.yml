# micromamba create --yes --prefix .cache/training --file training/environment.yml
channels: [conda-forge, nodefaults]
dependencies: [python=3.12, pytorch-cpu=2.10, onnx=1.21, numpy=2.5]
